package fsm

// Public returns the image without what Describe on the cluster does not reveal: SCRAM credentials, delegation tokens,
// quotas, and stored responses, which may contain any of these. The result has its own digest, and is only for display.
func (img *Image) Public() *Image {
	out := *img
	for c := range img.ScramCredentials() {
		out.objects = out.objects.sub(c.sum())
	}
	for t := range img.Tokens() {
		out.objects = out.objects.sub(t.sum())
	}
	for q := range img.Quotas() {
		out.objects = out.objects.sub(q.sum())
	}
	for r := range img.StoredResponses() {
		out.objects = out.objects.sub(r.sum())
	}
	empty := newSecurity()
	out.scram, out.tokens, out.quotas, out.responses = empty.scram, empty.tokens, newQuotas(), newResponses()
	out.seal()
	return &out
}
