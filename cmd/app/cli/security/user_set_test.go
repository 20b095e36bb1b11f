package security

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
)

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
		a, err := ScramUpsertion("ann", m, 4096, password)
		if err != nil || len(a.GetSaltedPassword()) != size || len(a.GetSalt()) != saltBytes {
			t.Errorf("%v %v", a, err)
		}
		b, err := ScramUpsertion("ann", m, 4096, password)
		if err != nil || bytes.Equal(a.GetSalt(), b.GetSalt()) || bytes.Equal(a.GetSaltedPassword(), b.GetSaltedPassword()) {
			t.Errorf("two credentials have one salt: %v", err)
		}
		if raw, err := proto.Marshal(a); err != nil || bytes.Contains(raw, []byte(password)) {
			t.Errorf("the request contains the password: %v", err)
		}
	}
}
