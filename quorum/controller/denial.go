package controller

import (
	"fmt"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// denialBytesMax bounds the text of one denial, so that fsm.MaxDenials of them fit into one response (I20).
const denialBytesMax = 1024

// DenyCertificate denies the certificates with one name (docs/internals/design/security.md#denials). The caller has
// checked the name, and that the denial locks out neither the requester nor a running quorum node.
//
// It also removes the delegation tokens of a denied principal, because they log in as that principal without a
// certificate.
//
// It is allowed before a restore is confirmed, because the snapshot may be older than a denial.
func DenyCertificate(img *fsm.Image, env *Env, req *controllerv1.DenyCertificateRequest) Decision[*controllerv1.DenyCertificateResponse] {
	d, err := fsm.DenialFromRecord(req.GetDenial())
	if size := len(d.Name) + len(d.Reason) + len(d.SuccessorKey); size > denialBytesMax {
		err = fmt.Errorf("name and reason have %d bytes, but the limit is %d", size, denialBytesMax)
	}
	if err != nil {
		return refuse[*controllerv1.DenyCertificateResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "%v", err)
	}
	old, ok := img.Denial(d.Name)
	if ok && old.SuccessorKey == d.SuccessorKey && old.SuccessorNotBeforeMs == d.SuccessorNotBeforeMs {
		return Decision[*controllerv1.DenyCertificateResponse]{Reply: &controllerv1.DenyCertificateResponse{}}
	}
	record, refused := env.denialRecord(img, d)
	if refused != nil {
		return Decision[*controllerv1.DenyCertificateResponse]{Refused: refused}
	}
	var records []*metadatav1.Record
	for t := range img.Tokens() {
		if t.Owner == d.Name {
			records = append(records, removedToken(t.ID))
		}
	}
	records = append(records, record) // last, so that a retry completes an interrupted decision
	return Decision[*controllerv1.DenyCertificateResponse]{
		Batches: env.batches(img, reason("certificate_denied", "%s was denied by request", d.Name), records),
		Reply:   &controllerv1.DenyCertificateResponse{Changed: true},
	}
}

// denialRecord returns the record of a denial that begins now.
func (e *Env) denialRecord(img *fsm.Image, d fsm.Denial) (*metadatav1.Record, *Refusal) {
	if _, replaces := img.Denial(d.Name); !replaces {
		if refused := refuseFull("denied certificates", img.NumDenials()+1, fsm.MaxDenials); refused != nil {
			return nil, refused
		}
	}
	d.TimeMs = e.Now.UnixMilli()
	return &metadatav1.Record{Kind: &metadatav1.Record_DeniedCertificate{DeniedCertificate: d.Record()}}, nil
}

// AllowCertificate removes the denial of a name. It is allowed before a restore is confirmed, because the snapshot may
// deny a broker whose inventory the restore needs.
func AllowCertificate(img *fsm.Image, env *Env, req *controllerv1.AllowCertificateRequest) Decision[*controllerv1.AllowCertificateResponse] {
	if _, ok := img.Denial(req.GetName()); !ok {
		return Decision[*controllerv1.AllowCertificateResponse]{Reply: &controllerv1.AllowCertificateResponse{}}
	}
	record := &metadatav1.Record{Kind: &metadatav1.Record_RemoveDeniedCertificate{
		RemoveDeniedCertificate: &metadatav1.RemoveDeniedCertificate{Name: req.GetName()},
	}}
	return Decision[*controllerv1.AllowCertificateResponse]{
		Batches: env.batches(img, reason("certificate_allowed", "%s was allowed again by request", req.GetName()),
			[]*metadatav1.Record{record}),
		Reply: &controllerv1.AllowCertificateResponse{Changed: true},
	}
}

// ListDeniedCertificates lists all denials.
func ListDeniedCertificates(img *fsm.Image, _ *Env, _ *controllerv1.ListDeniedCertificatesRequest) Decision[*controllerv1.ListDeniedCertificatesResponse] {
	reply := &controllerv1.ListDeniedCertificatesResponse{}
	for d := range img.Denials() {
		reply.Denials = append(reply.Denials, d.Record())
	}
	return Decision[*controllerv1.ListDeniedCertificatesResponse]{Reply: reply}
}
