package fsm

import (
	"fmt"
	"iter"
	"slices"

	"github.com/benbjohnson/immutable"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

const (
	// MaxTokens bounds the delegation tokens of a cluster (I20).
	MaxTokens = 100_000
	// MaxRenewers bounds the renewers of one token.
	MaxRenewers = 256
	// maxTokenCredentials bounds the credentials of one token. There are two SCRAM mechanisms today.
	maxTokenCredentials = 8
)

// Token is a delegation token (KIP-48). It is immutable. The token's HMAC is not stored: it is computed from ID and the
// configured secret key, so a snapshot does not reveal it.
//
// The fold has no clock, so an expired token stays in the image until a record removes it. Check ExpiryTimeMs before
// accepting one.
type Token struct {
	ID string
	// Owner is the principal that the token authenticates, and Requester is the one that created it. Neither changes.
	Owner, Requester string
	// Renewers are additional principals that may renew the token. They never change.
	Renewers []string
	// The times are in Unix milliseconds. Only ExpiryTimeMs can change, and it never exceeds MaxTimeMs.
	IssueTimeMs, ExpiryTimeMs, MaxTimeMs int64
	// Credentials verify the HMAC in a SCRAM login. They are sorted by mechanism and never change.
	Credentials []ScramCredential
}

// Tokens yields the delegation tokens, by id.
func (img *Image) Tokens() iter.Seq[*Token] { return sortedValues(img.tokens) }

// NumTokens returns the number of delegation tokens.
func (img *Image) NumTokens() int { return img.tokens.Len() }

// Token returns one delegation token.
func (img *Image) Token(id string) (*Token, bool) { return img.tokens.Get(id) }

// Record converts the token to a metadata record, including its secrets.
func (t *Token) Record() *metadatav1.DelegationToken {
	r := t.Description()
	for _, c := range t.Credentials {
		r.Credentials = append(r.Credentials, c.Record())
	}
	return r
}

// Description is like Record, but omits the credentials.
func (t *Token) Description() *metadatav1.DelegationToken {
	return &metadatav1.DelegationToken{
		TokenId: t.ID, Owner: t.Owner, Requester: t.Requester, Renewers: slices.Clone(t.Renewers),
		IssueTimeMs: t.IssueTimeMs, ExpiryTimeMs: t.ExpiryTimeMs, MaxTimeMs: t.MaxTimeMs,
	}
}

// String returns the token on one line.
func (t *Token) String() string {
	return fmt.Sprintf("token %s of %s by %s renewers %v issued %d expires %d at most %d",
		t.ID, t.Owner, t.Requester, t.Renewers,
		t.IssueTimeMs, t.ExpiryTimeMs, t.MaxTimeMs)
}

func tokenFromRecord(r *metadatav1.DelegationToken) (*Token, error) {
	t := &Token{
		ID: r.GetTokenId(), Owner: r.GetOwner(), Requester: r.GetRequester(), Renewers: slices.Clone(r.GetRenewers()),
		IssueTimeMs: r.GetIssueTimeMs(), ExpiryTimeMs: r.GetExpiryTimeMs(), MaxTimeMs: r.GetMaxTimeMs(),
	}
	if err := checkText("token id", t.ID); err != nil {
		return t, err
	}
	if len(t.Renewers) > MaxRenewers {
		return t, fmt.Errorf("%d renewers, the limit is %d", len(t.Renewers), MaxRenewers)
	}
	for _, principal := range append([]string{t.Owner, t.Requester}, t.Renewers...) {
		if err := checkPrincipal(principal); err != nil {
			return t, err
		}
	}
	if t.IssueTimeMs < 0 || t.ExpiryTimeMs < 0 || t.MaxTimeMs < t.IssueTimeMs || t.ExpiryTimeMs > t.MaxTimeMs {
		return t, fmt.Errorf("inconsistent times: issued %d, expires %d, maximum %d",
			t.IssueTimeMs, t.ExpiryTimeMs, t.MaxTimeMs)
	}
	return t, t.readCredentials(r.GetCredentials())
}

func (t *Token) readCredentials(records []*metadatav1.UserScramCredential) error {
	if len(records) > maxTokenCredentials {
		return fmt.Errorf("%d credentials, the limit is %d", len(records), maxTokenCredentials)
	}
	for i, r := range records {
		c, err := scramFromRecord(r)
		if err != nil {
			return err
		}
		if c.User != t.ID || i > 0 && c.Mechanism <= t.Credentials[i-1].Mechanism {
			return fmt.Errorf("credential %s is out of order or does not have the token's id", c.ScramID)
		}
		t.Credentials = append(t.Credentials, c)
	}
	return nil
}

func (t *Token) sum() sum {
	var buf canonicalBuf
	c := newCanonical(buf[:], tokenObject)
	c = c.string(t.ID).string(t.Owner).string(t.Requester)
	c = c.length(len(t.Renewers))
	for _, r := range t.Renewers {
		c = c.string(r)
	}
	c = c.int64(t.IssueTimeMs).int64(t.ExpiryTimeMs).int64(t.MaxTimeMs)
	for _, k := range t.Credentials { // the last field needs no count
		c = c.int32(int32(k.Mechanism)).int32(k.Iterations).string(string(k.Salt)).string(string(k.StoredKey)).string(string(k.ServerKey))
	}
	return c.sum()
}

// delegationToken creates a token or changes its expiry time.
func (f *fold) delegationToken(r *metadatav1.DelegationToken) error {
	t, err := tokenFromRecord(r)
	if err != nil {
		return violation(0, "delegation token", "%v", err)
	}
	if old, ok := f.img.tokens.Get(t.ID); ok && !old.renewedAs(t) {
		return violation(0, "delegation token", "only the expiry may change, but {%s} became {%s}", old, t)
	}
	return tokenTable.set(f, t.ID, t)
}

// renewedAs reports whether only the expiry differs.
func (t *Token) renewedAs(now *Token) bool {
	return t.Owner == now.Owner && t.Requester == now.Requester && slices.Equal(t.Renewers, now.Renewers) &&
		t.IssueTimeMs == now.IssueTimeMs && t.MaxTimeMs == now.MaxTimeMs && slices.Equal(t.Credentials, now.Credentials)
}

func (f *fold) removeDelegationToken(r *metadatav1.RemoveDelegationToken) error {
	if !tokenTable.delete(f, r.GetTokenId()) {
		return violation(0, "delegation token", "there is no token %.60q", r.GetTokenId())
	}
	return nil
}

var tokenTable = &table[string, *Token]{
	name: "delegation tokens", limit: MaxTokens, compare: byName, field: "delegation_token",
	in:      func(img *Image) **immutable.SortedMap[string, *Token] { return &img.tokens },
	changed: func(d *Delta) *[]string { return &d.Security.Tokens },
	sum:     func(_ string, t *Token) sum { return t.sum() },
	record: func(_ string, t *Token) *metadatav1.Record {
		return &metadatav1.Record{Kind: &metadatav1.Record_DelegationToken{DelegationToken: t.Record()}}
	},
	parse: func(r *metadatav1.Record) (string, *Token, error) {
		t, err := tokenFromRecord(r.GetDelegationToken())
		return t.ID, t, err
	},
	line: func(_ string, t *Token) string { return t.String() },
	change: func(w *changeWalk, id string, a, b *Token) {
		w.setting("delegation token", id, "token", orNothing(a), orNothing(b))
	},
}
