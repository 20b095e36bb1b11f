package fsm

import (
	"google.golang.org/protobuf/proto"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Redacted returns a copy of the record without salts and keys. If the record has no secrets, it returns r itself.
func Redacted(r *metadatav1.Record) *metadatav1.Record {
	if r.GetUserScramCredential() == nil && len(r.GetDelegationToken().GetCredentials()) == 0 {
		return r
	}
	shown := proto.CloneOf(r)
	credentials := shown.GetDelegationToken().GetCredentials()
	if c := shown.GetUserScramCredential(); c != nil {
		credentials = append(credentials, c)
	}
	for _, c := range credentials {
		c.Salt, c.StoredKey, c.ServerKey = nil, nil, nil
	}
	return shown
}

// RedactEnvelope removes all secrets from e in place. The result is for display and must not be folded.
func RedactEnvelope(e *metadatav1.Envelope) {
	for _, b := range e.GetBatches() {
		for i, r := range b.GetRecords() {
			b.Records[i] = Redacted(r)
		}
	}
}
