package fsm

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// parseSecurityRecord parses lines such as these, and their "remove-" variants. It returns nil for other kinds.
//
//	acl id=1 name=foo principal=User:ann
//	scram user=ann salt=s stored=k server=v
//	token id=t owner=User:ann renewers=User:bob issue=1 expiry=2 max=3
func parseSecurityRecord(f fields) record {
	switch f.kind {
	case "acl":
		return &metadatav1.Record{Kind: &metadatav1.Record_AccessControlEntry{AccessControlEntry: &metadatav1.AccessControlEntry{
			Id: f.uuid("id"), ResourceType: f.int32("type",
				2), ResourceName: f.text("name", ""), PatternType: f.int32("pattern", 3),
			Principal: f.text("principal", "User:ann"), Host: f.text("host",
				"*"), Operation: f.int32("operation", 3), Permission: f.int32("permission", 3),
		}}}
	case "remove-acl":
		return &metadatav1.Record{Kind: &metadatav1.Record_RemoveAccessControlEntry{
			RemoveAccessControlEntry: &metadatav1.RemoveAccessControlEntry{Id: f.uuid("id")},
		}}
	case "scram":
		return &metadatav1.Record{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: &metadatav1.UserScramCredential{
			Name: f.text("user", ""), Mechanism: f.int32("mechanism", 1), Iterations: f.int32("iterations", 4096),
			Salt: []byte(f.text("salt", "salt")), StoredKey: []byte(f.text("stored",
				"key")), ServerKey: []byte(f.text("server", "key")),
		}}}
	case "remove-scram":
		return &metadatav1.Record{Kind: &metadatav1.Record_RemoveUserScramCredential{RemoveUserScramCredential: &metadatav1.RemoveUserScramCredential{
			Name: f.text("user", ""), Mechanism: f.int32("mechanism", 1),
		}}}
	case "token":
		return &metadatav1.Record{Kind: &metadatav1.Record_DelegationToken{DelegationToken: &metadatav1.DelegationToken{
			TokenId: f.text("id", ""), Owner: f.text("owner", "User:ann"), Requester: f.text("requester", "User:ann"),
			Renewers:    strings.FieldsFunc(f.text("renewers", ""), func(r rune) bool { return r == ',' }),
			IssueTimeMs: f.int64("issue", 1000), ExpiryTimeMs: f.int64("expiry", 2000), MaxTimeMs: f.int64("max", 3000),
		}}}
	case "deny":
		d := Denial{Name: f.text("name", ""), Reason: f.text("reason",
			""), TimeMs: 1000, SuccessorKey: f.text("successor", ""), SuccessorNotBeforeMs: f.int64("since", 0)}
		return &metadatav1.Record{Kind: &metadatav1.Record_DeniedCertificate{DeniedCertificate: d.Record()}}
	case "allow":
		return &metadatav1.Record{Kind: &metadatav1.Record_RemoveDeniedCertificate{
			RemoveDeniedCertificate: &metadatav1.RemoveDeniedCertificate{Name: f.text("name", "")},
		}}
	case "remove-token":
		return &metadatav1.Record{Kind: &metadatav1.Record_RemoveDelegationToken{
			RemoveDelegationToken: &metadatav1.RemoveDelegationToken{TokenId: f.text("id", "")},
		}}
	}
	return nil
}

// securityLines has two records of each security kind that appears in snapshots.
var securityLines = []string{
	"acl id=201 name=foo", "acl id=202 name=* operation=4 permission=2 pattern=3 host=10.0.0.1 type=3",
	"scram user=ann salt=sss stored=kkk server=vvv", "scram user=ann mechanism=2 iterations=8192",
	"token id=t1 renewers=User:bob,User:carl", "token id=t2 owner=User:bob expiry=3000",
	"deny name=User:eve reason=stolen", "deny name=skiff://prod/controller/103 successor=key-sha256:ab since=5000",
}

// securityRecord returns a random valid security record. It uses few names, so that records affect each other.
func (h *history) securityRecord() record {
	user, token := fmt.Sprint("u", h.IntN(2)), fmt.Sprint("t", h.IntN(2))
	switch h.IntN(6) {
	case 0:
		for a := range h.w.img.ACLs() {
			return &metadatav1.Record{Kind: &metadatav1.Record_RemoveAccessControlEntry{
				RemoveAccessControlEntry: &metadatav1.RemoveAccessControlEntry{Id: a.ID.Bytes()},
			}}
		}
	case 1:
		if _, ok := h.w.img.ScramCredential(ScramID{user, ScramSHA256}); ok {
			return parseRecord(h.w.tb, "remove-scram user="+user)
		}
		return parseRecord(h.w.tb, "scram user="+user)
	case 2:
		return parseRecord(h.w.tb, fmt.Sprintf("scram user=%s salt=s%d", user, h.IntN(3)))
	case 3:
		if _, ok := h.w.img.Token(token); ok {
			return parseRecord(h.w.tb, "remove-token id="+token)
		}
		return parseRecord(h.w.tb, "token id="+token)
	case 4:
		return parseRecord(h.w.tb, fmt.Sprintf("token id=%s expiry=%d", token, 1500+h.IntN(3)))
	}
	h.next++
	return parseRecord(h.w.tb, fmt.Sprintf("acl id=%d name=foo", h.next))
}

// addSecurity writes the objects of an image into a state.
func (s state) addSecurity(img *Image) {
	for a := range img.ACLs() {
		s.set("acl", a.ID, a.String())
	}
	for c := range img.ScramCredentials() {
		s.set("scram", c.ScramID, c.Record().String())
	}
	for t := range img.Tokens() {
		s.set("token", t.ID, t.String())
	}
}

// withSecurity folds a delta into a state.
func (s state) withSecurity(d *SecurityDelta, now *Image) {
	for _, id := range d.ACLs {
		s.set("acl", id, "")
	}
	for _, id := range d.ScramCredentials {
		s.set("scram", id, "")
	}
	for _, id := range d.Tokens {
		s.set("token", id, "")
	}
	all := state{}
	all.addSecurity(now)
	for _, id := range d.ACLs {
		s.set("acl", id, all[fmt.Sprintf("acl %v", id)])
	}
	for _, id := range d.ScramCredentials {
		s.set("scram", id, all[fmt.Sprintf("scram %v", id)])
	}
	for _, id := range d.Tokens {
		s.set("token", id, all[fmt.Sprintf("token %v", id)])
	}
}

// securitySums are objects that differ in one field each.
func securitySums(add func(string, sum)) {
	for what, change := range map[string]func(*ACL){
		"as it is": func(*ACL) {}, "id": func(a *ACL) { a.ID = uuid(2) },
		"type": func(a *ACL) { a.ResourceType++ }, "name": func(a *ACL) { a.ResourceName = "b" },
		"pattern": func(a *ACL) { a.PatternType++ }, "principal": func(a *ACL) {
			a.Principal = "User:b"
		}, "host": func(a *ACL) { a.Host = "h" },
		"operation": func(a *ACL) { a.Operation++ }, "permission": func(a *ACL) { a.Permission++ },
	} {
		a := ACL{ID: uuid(1), ResourceName: "a"}
		change(&a)
		add("acl: "+what, a.sum())
	}
	for what, change := range map[string]func(*ScramCredential){
		"as it is": func(*ScramCredential) {}, "user": func(c *ScramCredential) { c.User = "b" },
		"mechanism": func(c *ScramCredential) { c.Mechanism = 2 },
		"salt":      func(c *ScramCredential) { c.Salt = "s" }, "stored": func(c *ScramCredential) { c.StoredKey = "s" },
		"server": func(c *ScramCredential) { c.ServerKey = "s" }, "iterations": func(c *ScramCredential) { c.Iterations++ },
	} {
		c := ScramCredential{ScramID: ScramID{"a", ScramSHA256}}
		change(&c)
		add("scram: "+what, c.sum())
	}
	for what, change := range map[string]func(*Token){
		"as it is": func(*Token) {}, "id": func(t *Token) { t.ID = "b" },
		"owner": func(t *Token) { t.Owner = "b" }, "requester": func(t *Token) { t.Requester = "b" },
		"renewers": func(t *Token) {
			t.Renewers = []string{"r"}
		}, "issue": func(t *Token) { t.IssueTimeMs++ }, "expiry": func(t *Token) { t.ExpiryTimeMs++ },
		"max": func(t *Token) { t.MaxTimeMs++ },
	} {
		t := Token{ID: "a"}
		change(&t)
		add("token: "+what, t.sum())
	}
}

// secretImage returns an image with a credential, and strings that would reveal its secrets.
func secretImage(tb reporter) (*Image, []string) {
	w := newWorld(tb)
	w.claim(101, 1)
	w.fold(parseRecord(tb, "scram user=ann salt=SALTXXX stored=STOREDXXX server=SERVERXXX"))
	return w.img, []string{"SALTXXX", "STOREDXXX", "SERVERXXX", "U0FMVFhYWA", "53414c54"} // as text, base64 and hex
}

// Salts and keys appear in snapshots, but never in text output.
func TestSecretsAreNotShown(t *testing.T) {
	img, secrets := secretImage(t)
	empty := newWorld(t).img
	c, _ := img.ScramCredential(ScramID{"ann", ScramSHA256})
	r := &metadatav1.Record{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: c.Record()}}
	var shown bytes.Buffer
	asJSON, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintf(&shown, "%s\n%s\n%v %+v %#v %s %q %x %d\n%s\n%s\n",
		Describe(img), asJSON, c, c, c, c, c.Salt, c.StoredKey, c.ServerKey, Redacted(r), fmt.Sprint(Diff(empty, img)))
	for change := range Changes(empty, img) {
		fmt.Fprintln(&shown, change)
	}
	for _, secret := range secrets {
		if strings.Contains(shown.String(), secret) {
			t.Errorf("%s is shown in\n%s", secret, shown.String())
		}
	}
	if stream := snapshotOf(t, img); !bytes.Contains(stream, []byte("STOREDXXX")) {
		t.Error("a snapshot does not hold the key")
	}
	if len(r.GetUserScramCredential().GetStoredKey()) == 0 {
		t.Error("the record itself was redacted")
	}
}

// Redacted must clear every field that the schema marks as secret.
func TestEverySecretFieldIsRedacted(t *testing.T) {
	marked := 0
	for i := range recordKinds.Fields().Len() {
		kind := recordKinds.Fields().Get(i)
		r := (&metadatav1.Record{}).ProtoReflect()
		m := r.NewField(kind).Message()
		for j := range kind.Message().Fields().Len() {
			if f := kind.Message().Fields().Get(j); isSecret(f) {
				marked++
				m.Set(f, protoreflect.ValueOfBytes([]byte("secret")))
			}
		}
		r.Set(kind, protoreflect.ValueOfMessage(m))
		shown := Redacted(r.Interface().(*metadatav1.Record))
		if strings.Contains(shown.String(), "secret:") || strings.Contains(shown.String(), `"secret"`) {
			t.Errorf("%s shows a secret: %s", kind.Message().Name(), shown)
		}
	}
	if marked != 3 {
		t.Errorf("%d fields are marked as secret", marked)
	}
}

func isSecret(f protoreflect.FieldDescriptor) bool {
	options, ok := f.Options().(*descriptorpb.FieldOptions)
	return ok && options.GetDebugRedact()
}

func TestARestoreKeepsSecurityObjects(t *testing.T) {
	full := fullImage(t)
	born, err := StartLineage(full, LineageParams{ClusterID: full.ClusterID(), UUID: uuid(2)})
	if err != nil {
		t.Fatal(err)
	}
	before, after := state{}, state{}
	before.addSecurity(full)
	after.addSecurity(born)
	if before.String() != after.String() || len(before) < 6 {
		t.Fatalf("got\n%s\nwant\n%s", after, before)
	}
}

// ACLNumber must parse every name that ACL.String prints.
func TestACLWords(t *testing.T) {
	a := ACL{ResourceType: 2, ResourceName: "foo", PatternType: 4, Principal: "User:ann", Host: "*", Operation: 10, Permission: 2}
	if got, want := a.String(), "deny User:ann from * to describe-configs topic prefixed foo"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for enumeration, words := range map[string][]string{
		"resource": aclResourceTypes, "pattern": aclPatternTypes, "operation": aclOperations, "permission": aclPermissions,
	} {
		for n, word := range words {
			if got, ok := ACLNumber(enumeration, word); ok != (word != "") || (ok && int(got) != n) {
				t.Errorf("%s %q: %d, want %d", enumeration, word, got, n)
			}
		}
	}
	if _, ok := ACLNumber("nothing", "read"); ok || aclWord(aclOperations, 99) != "unknown(99)" {
		t.Error("an unknown word was read")
	}
}

func TestManySecurityObjectsAreRefused(t *testing.T) {
	w := newWorld(t)
	w.claim(101, 1)
	for what, spoil := range map[string]func(record){
		"renewers": func(r record) {
			r.GetDelegationToken().Renewers = strings.Split(strings.Repeat("User:a ", MaxRenewers)+"User:a", " ")
		},
		"credentials": func(r record) {
			c := parseRecord(t, "scram user=t").GetUserScramCredential()
			r.GetDelegationToken().Credentials = []*metadatav1.UserScramCredential{c, c}
		},
		"owner": func(r record) { r.GetDelegationToken().Owner = "User:" + strings.Repeat("x", maxStringBytes) },
		"id":    func(r record) { r.GetDelegationToken().TokenId = strings.Repeat("x", maxStringBytes+1) },
	} {
		r := proto.CloneOf(parseRecord(t, "token id=t"))
		spoil(r)
		if w.apply(w.entry(r)).Outcome != Broken {
			t.Errorf("a token with too much in %s was folded", what)
		}
	}
	long := parseRecord(t, "scram user=ann")
	long.GetUserScramCredential().Salt = make([]byte, maxScramBytes+1)
	if w.apply(w.entry(long)).Outcome != Broken {
		t.Error("a salt that is too long was folded")
	}
}
