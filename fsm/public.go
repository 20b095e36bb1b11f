package fsm

import (
	"google.golang.org/protobuf/proto"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Public returns the image without what Describe on the cluster does not reveal: SCRAM credentials, delegation tokens,
// quotas, and stored responses, which may contain any of these. The result has its own digest, and is only for display.
func (img *Image) Public() *Image {
	out := *img
	for _, t := range tables {
		t.hide(&out)
	}
	out.seal()
	return &out
}

// PublicEnvelope returns an encoded envelope without what [Image.Public] omits. Private records become blank and stay,
// because each has a metadata offset. The digest goes too, and so do the request ids, which identify stored responses.
func PublicEnvelope(entry []byte) ([]byte, error) {
	env, err := DecodeEnvelope(entry)
	if err != nil {
		return nil, err
	}
	env.DigestBefore = nil
	for _, b := range env.GetBatches() {
		b.RequestId = nil
		for i, r := range b.GetRecords() {
			if blank := blankRecord(r); blank != nil {
				b.Records[i] = blank
			}
		}
	}
	return proto.Marshal(env)
}

// blankRecord returns the replacement of a private record, and nil for a public one. A credential keeps the fields that
// DescribeUserScramCredentials shows. TestEveryKindFoldsIntoThePublicImage finds a kind that is missing here.
func blankRecord(r *metadatav1.Record) *metadatav1.Record {
	switch k := r.GetKind().(type) {
	case *metadatav1.Record_UserScramCredential:
		c := k.UserScramCredential
		return &metadatav1.Record{Kind: &metadatav1.Record_UserScramCredential{
			UserScramCredential: &metadatav1.UserScramCredential{Name: c.GetName(), Mechanism: c.GetMechanism(), Iterations: c.GetIterations()},
		}}
	case *metadatav1.Record_RemoveUserScramCredential:
		return r
	case *metadatav1.Record_DelegationToken:
		return &metadatav1.Record{Kind: &metadatav1.Record_DelegationToken{DelegationToken: &metadatav1.DelegationToken{}}}
	case *metadatav1.Record_RemoveDelegationToken:
		return &metadatav1.Record{Kind: &metadatav1.Record_RemoveDelegationToken{RemoveDelegationToken: &metadatav1.RemoveDelegationToken{}}}
	case *metadatav1.Record_ClientQuota:
		return &metadatav1.Record{Kind: &metadatav1.Record_ClientQuota{ClientQuota: &metadatav1.ClientQuota{}}}
	case *metadatav1.Record_RequestAnswered:
		return &metadatav1.Record{Kind: &metadatav1.Record_RequestAnswered{RequestAnswered: &metadatav1.RequestAnswered{}}}
	}
	return nil
}

// FoldPublic folds committed batches of one controller epoch into a public image. They come from [PublicEnvelope], and
// may include claims. The caller checks that they continue the image. The Delta is nil unless withDelta is true.
func FoldPublic(img *Image, batches []*metadatav1.Batch, controllerEpoch int64, withDelta bool) (*Image, *Delta, error) {
	f := newFold(img, controllerEpoch)
	f.claimAllowed, f.public = true, true
	if err := f.batches(batches); err != nil {
		return nil, nil, err
	}
	next, delta := f.finish(withDelta)
	return next, delta, nil
}
