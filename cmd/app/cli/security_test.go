package cli

import (
	"bytes"
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Incomplete or invalid arguments are rejected before any request is sent.
func TestSecurityCommandsValidateArguments(t *testing.T) {
	t.Setenv("SKIFF_DATA", t.TempDir())
	for _, args := range [][]string{
		{"acl", "create"}, {"acl", "create", "--topic", "", "--principal", "User:a", "--operation", "read"},
		{"acl", "create", "--topic", "x", "--principal", "User:a", "--operation", "fly"},
		{"acl", "delete"}, {"acl", "delete", "--resource-pattern-type", "none"},
		{"user", "set"}, {"user", "delete", "ann", "--mechanism", "PLAIN"}, {"user", "delete", ""},
		{"token", "create"}, {"token", "create", "--owner", "ann"}, {"token", "create", "--owner", "User:ann", "--renewer", "bob"},
		{"token", "expire", "id", "--in", "-1s"}, {"token", "renew"},
	} {
		if code, stdout, stderr := skiff(t, args...); code != exit.CodeUsage || stdout != "" || strings.Count(stderr, "\n") != 2 {
			t.Errorf("%q: exit %d, %q, %q", args, code, stdout, stderr)
		}
	}
}

// The values listed in the help are exactly the values that are accepted.
func TestACLHelpListsAllValues(t *testing.T) {
	for enumeration, list := range aclWords {
		words := strings.Split(list, ", ")
		known := map[int32]bool{}
		for _, word := range words {
			n, ok := fsm.ACLNumber(enumeration, word)
			if !ok || known[n] {
				t.Errorf("%q is an invalid or duplicate %s", word, enumeration)
			}
			known[n] = true
		}
		for n := int32(3); known[n] || n <= int32(len(words)); n++ {
			if !known[n] {
				t.Errorf("%s %d is not in the list", enumeration, n)
			}
		}
	}
}

// Each operation gets its own entry. The cluster resource needs no name, and omitted filter flags match everything.
func TestEntriesAreReadFromFlags(t *testing.T) {
	a := aclFlags{resource: "cluster", principal: "User:a", operations: []string{"create", "alter"}, permission: "deny"}
	entries, err := a.entries()
	if err != nil || len(entries) != 2 || aclText(entries[1]) != "deny User:a from * to alter cluster literal kafka-cluster" {
		t.Errorf("%v %v", entries, err)
	}
	filters, err := (&aclFlags{name: "x", pattern: "match"}).filters()
	if err != nil || len(filters) != 1 || filters[0].GetResourceType() != 1 || filters[0].GetPatternType() != 2 || filters[0].GetOperation() != 1 || filters[0].Principal != nil {
		t.Errorf("%v %v", filters, err)
	}
}

// The request contains only the salted hash of the password.
func TestPasswordsAreSaltedHere(t *testing.T) {
	for _, empty := range []string{"", "\n"} {
		if _, err := readPassword(strings.NewReader(empty)); err == nil {
			t.Errorf("%q is a password", empty)
		}
	}
	password, err := readPassword(strings.NewReader("correct horse\r\nmore"))
	if err != nil || password != "correct horse" {
		t.Fatalf("%q %v", password, err)
	}
	for m, size := range map[fsm.ScramMechanism]int{fsm.ScramSHA256: 32, fsm.ScramSHA512: 64} {
		a, err := upsertion("ann", m, 4096, password)
		if err != nil || len(a.GetSaltedPassword()) != size || len(a.GetSalt()) != saltBytes {
			t.Errorf("%v %v", a, err)
		}
		b, err := upsertion("ann", m, 4096, password)
		if err != nil || bytes.Equal(a.GetSalt(), b.GetSalt()) || bytes.Equal(a.GetSaltedPassword(), b.GetSaltedPassword()) {
			t.Errorf("two credentials have one salt: %v", err)
		}
		if raw, err := proto.Marshal(a); err != nil || bytes.Contains(raw, []byte(password)) {
			t.Errorf("the request contains the password: %v", err)
		}
	}
}

// Neither the text nor the JSON output may contain SCRAM keys.
func TestLogDumpHidesKeys(t *testing.T) {
	entry, err := fsm.EncodeEnvelope(&metadatav1.Envelope{
		Format: fsm.EnvelopeFormat, ClusterId: fsm.UUID{1}.String(), Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{2}}.Proto(),
		Batches: []*metadatav1.Batch{{Records: []*metadatav1.Record{{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: &metadatav1.UserScramCredential{
			Name: "ann", Mechanism: 1, Salt: []byte("SALTSALT"), StoredKey: []byte("KEYSKEYS"), ServerKey: []byte("KEYSKEYS"), Iterations: 4096,
		}}}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	var o dumped
	o.decode(entry)
	shown := string(o.Envelope)
	for _, b := range o.batches {
		for _, r := range b.GetRecords() {
			shown += recordText(r)
		}
	}
	for _, secret := range []string{"SALTSALT", "KEYSKEYS"} {
		if strings.Contains(shown, secret) || strings.Contains(shown, base64.StdEncoding.EncodeToString([]byte(secret))) {
			t.Errorf("%s is shown in %s", secret, shown)
		}
	}
	if !strings.Contains(shown, "ann") {
		t.Errorf("the credential itself is not shown: %s", shown)
	}
}

// TestOutputOutsideTablesIsEscaped covers the text that does not pass through output.Print.
func TestOutputOutsideTablesIsEscaped(t *testing.T) {
	const name = "a\x1b]0;title\a\u009b"
	var out bytes.Buffer
	entry := dumped{batches: []*metadatav1.Batch{{Cause: &metadatav1.Cause{Principal: name}}}, Trouble: name}
	err := errors.Join(
		(&dump{w: &out}).printEntry(entry),
		(&dump{w: &out, json: true}).printEntry(entry),
		diffed{Changes: []diffChange{{Kind: "quota", Name: name, B: name}}}.printChanges(&out, output.Table))
	if err != nil {
		t.Fatal(err)
	}
	config.Report(&out, "skiff", exit.Failed(name, "%s", name))
	_, _, warning := skiff(t, "config", "print", "brokerd", "--set", "ssl."+name+"=1")
	if text := out.String() + warning; strings.ContainsAny(text, "\x1b\a\u009b") || !strings.Contains(warning, `\u001b`) {
		t.Errorf("got %q", text)
	}
}
