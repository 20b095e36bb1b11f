package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/benbjohnson/immutable"
	"google.golang.org/protobuf/proto"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// security holds an image's ACLs, SCRAM credentials, delegation tokens and denied certificates.
type security struct {
	acls    *immutable.SortedMap[UUID, ACL]
	scram   *immutable.SortedMap[ScramID, ScramCredential]
	tokens  *immutable.SortedMap[string, *Token]
	denials *immutable.SortedMap[string, Denial]
}

func newSecurity() security { return newSecurityBuilder().security() }

// securityBuilder is the part of imageBuilder for security objects.
type securityBuilder struct {
	acls    *immutable.SortedMapBuilder[UUID, ACL]
	scram   *immutable.SortedMapBuilder[ScramID, ScramCredential]
	tokens  *immutable.SortedMapBuilder[string, *Token]
	denials *immutable.SortedMapBuilder[string, Denial]
}

func newSecurityBuilder() securityBuilder {
	return securityBuilder{
		acls:    immutable.NewSortedMapBuilder[UUID, ACL](byUUID),
		scram:   immutable.NewSortedMapBuilder[ScramID, ScramCredential](byScram),
		tokens:  immutable.NewSortedMapBuilder[string, *Token](byName),
		denials: immutable.NewSortedMapBuilder[string, Denial](byName),
	}
}

func (a securityBuilder) security() security {
	return security{acls: a.acls.Map(), scram: a.scram.Map(), tokens: a.tokens.Map(), denials: a.denials.Map()}
}

// load adds a snapshot object. It ignores objects of other kinds.
func (a securityBuilder) load(o *snapshotObject) {
	switch {
	case o.acl != nil:
		a.acls.Set(o.acl.ID, *o.acl)
	case o.scram != nil:
		a.scram.Set(o.scram.ScramID, *o.scram)
	case o.token != nil:
		a.tokens.Set(o.token.ID, o.token)
	case o.denial != nil:
		a.denials.Set(o.denial.Name, *o.denial)
	}
}

// SecurityDelta lists the changed ACLs, SCRAM credentials, delegation tokens and denied certificates.
type SecurityDelta struct {
	// ACLs are the ids of access control entries that were added or removed, in order.
	ACLs []UUID
	// ScramCredentials that were set or removed, by user and mechanism.
	ScramCredentials []ScramID
	// Tokens are the ids of delegation tokens that were made, renewed or removed, in order.
	Tokens []string
	// Denials are the names that were denied or allowed again, in order.
	Denials []string
}

func (d *SecurityDelta) empty() bool {
	return len(d.ACLs)+len(d.ScramCredentials)+len(d.Tokens)+len(d.Denials) == 0
}

// securityTouched collects the ids for a SecurityDelta.
type securityTouched struct {
	acls    map[UUID]struct{}
	scram   map[ScramID]struct{}
	tokens  map[string]struct{}
	denials map[string]struct{}
}

func (t *securityTouched) delta() SecurityDelta {
	if t.acls == nil && t.scram == nil && t.tokens == nil && t.denials == nil {
		return SecurityDelta{} // the common case
	}
	return SecurityDelta{
		ACLs:             slices.SortedFunc(maps.Keys(t.acls), byUUID),
		ScramCredentials: slices.SortedFunc(maps.Keys(t.scram), compareScramIDs),
		Tokens:           slices.Sorted(maps.Keys(t.tokens)),
		Denials:          slices.Sorted(maps.Keys(t.denials)),
	}
}

// diffSecurity returns the security objects that differ between two images.
func diffSecurity(old, now *security) SecurityDelta {
	var t securityTouched
	merge(old.acls, now.acls, func(id UUID, a, b ACL) {
		if a != b {
			put(&t.acls, id, struct{}{})
		}
	})
	merge(old.scram, now.scram, func(id ScramID, a, b ScramCredential) {
		if a != b {
			put(&t.scram, id, struct{}{})
		}
	})
	merge(old.tokens, now.tokens, func(id string, a, b *Token) {
		if a == nil || b == nil || (a != b && a.sum() != b.sum()) {
			put(&t.tokens, id, struct{}{})
		}
	})
	merge(old.denials, now.denials, func(name string, a, b Denial) {
		if a != b {
			put(&t.denials, name, struct{}{})
		}
	})
	return t.delta()
}

// security yields the changes to security objects. It never includes salts or keys.
func (w *changeWalk) security() {
	merge(w.old.acls, w.now.acls, func(id UUID, a, b ACL) {
		w.setting("access control entry", id.String(), "entry", aclLine(a), aclLine(b))
	})
	merge(w.old.scram, w.now.scram, func(id ScramID, a, b ScramCredential) {
		switch {
		case a == b:
		case a == ScramCredential{}:
			w.setting("SCRAM credential", id.String(), "credential", "", fmt.Sprintf("%d iterations", b.Iterations))
		case b == ScramCredential{}:
			w.setting("SCRAM credential", id.String(), "credential", fmt.Sprintf("%d iterations", a.Iterations), "")
		default:
			w.send(Change{Kind: "SCRAM credential", Name: id.String(), Field: "credential", Old: "set", New: "replaced"})
		}
	})
	merge(w.old.tokens, w.now.tokens, func(id string, a, b *Token) {
		w.setting("delegation token", id, "token", tokenLine(a), tokenLine(b))
	})
	merge(w.old.denials, w.now.denials, func(name string, a, b Denial) {
		w.setting("certificate", name, "denial", a.String(), b.String())
	})
}

func aclLine(a ACL) string {
	if a == (ACL{}) {
		return ""
	}
	return a.String()
}

func tokenLine(t *Token) string {
	if t == nil {
		return ""
	}
	return t.String()
}

func checkSecurity(img *Image) *Violation {
	for _, check := range []func(*Image) *Violation{checkACLs, checkScram, checkTokens, checkDenials} {
		if v := check(img); v != nil {
			return v
		}
	}
	return nil
}

// tooManyOf returns a violation of I20 if n exceeds limit.
func tooManyOf(what string, n, limit int) *Violation {
	if n > limit {
		return violation(20, what, "count %d exceeds the limit of %d", n, limit)
	}
	return nil
}

// tooMany is tooManyOf with an error result. It avoids returning a nil *Violation as a non-nil error.
func tooMany(what string, n, limit int) error {
	if v := tooManyOf(what, n, limit); v != nil {
		return v
	}
	return nil
}

// sum returns the sum of the hashes of all security objects.
func (s *security) sum() sum {
	var objects sum
	for a := range sortedValues(s.acls) {
		objects = objects.add(a.sum())
	}
	for c := range sortedValues(s.scram) {
		objects = objects.add(c.sum())
	}
	for t := range sortedValues(s.tokens) {
		objects = objects.add(t.sum())
	}
	for d := range sortedValues(s.denials) {
		objects = objects.add(d.sum())
	}
	return objects
}

func (s *snapshotWriter) security(img *Image) {
	for a := range img.ACLs() {
		s.record(&metadatav1.Record{Kind: &metadatav1.Record_AccessControlEntry{AccessControlEntry: a.Record()}})
	}
	for c := range img.ScramCredentials() {
		s.record(&metadatav1.Record{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: c.Record()}})
	}
	for t := range img.Tokens() {
		s.record(&metadatav1.Record{Kind: &metadatav1.Record_DelegationToken{DelegationToken: t.Record()}})
	}
}

func (img *Image) describeSecurity(b *strings.Builder) {
	for a := range img.ACLs() {
		fmt.Fprintf(b, "acl %s %s\n", a.ID, a)
	}
	for c := range img.ScramCredentials() {
		fmt.Fprintf(b, "credential %s\n", c)
	}
	for t := range img.Tokens() {
		fmt.Fprintf(b, "%s\n", t)
	}
	for d := range img.Denials() {
		fmt.Fprintf(b, "denied %s at %d %q\n", d, d.TimeMs, d.Reason)
	}
}

func aclObjectFrom(r *metadatav1.AccessControlEntry) (o snapshotObject, err error) {
	a, err := aclFromRecord(r)
	o.acl, o.sum = &a, a.sum()
	return o, err
}

func scramObjectFrom(r *metadatav1.UserScramCredential) (o snapshotObject, err error) {
	c, err := scramFromRecord(r)
	o.scram, o.sum = &c, c.sum()
	return o, err
}

func tokenObjectFrom(r *metadatav1.DelegationToken) (o snapshotObject, err error) {
	o.token, err = tokenFromRecord(r)
	o.sum = o.token.sum()
	return o, err
}

// securityPosition returns the snapshot position of a security record, or false for any other record.
func securityPosition(r *metadatav1.Record) (position, bool) {
	switch k := r.GetKind().(type) {
	case *metadatav1.Record_AccessControlEntry:
		return position{rank: 10, key: string(k.AccessControlEntry.GetId())}, true
	case *metadatav1.Record_UserScramCredential:
		return position{rank: 11, key: k.UserScramCredential.GetName(), id: int64(k.UserScramCredential.GetMechanism())}, true
	case *metadatav1.Record_DelegationToken:
		return position{rank: 12, key: k.DelegationToken.GetTokenId()}, true
	case *metadatav1.Record_DeniedCertificate:
		return position{rank: 14, key: k.DeniedCertificate.GetName()}, true
	}
	return position{}, false
}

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
