package fsm

import (
	"cmp"
	"fmt"
	"io"
	"iter"
	"strings"

	"github.com/benbjohnson/immutable"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

const (
	// MaxScramCredentials bounds the credentials of a cluster (I20).
	MaxScramCredentials = 100_000
	// maxScramBytes limits the salt and each key. Real keys have 32 or 64 bytes.
	maxScramBytes = 1024
)

// ScramMechanism identifies a SCRAM hash function by its value in Kafka's protocol (KIP-554).
type ScramMechanism int32

// The supported mechanisms.
const (
	ScramSHA256 ScramMechanism = 1
	ScramSHA512 ScramMechanism = 2
)

// String returns the mechanism's name in SASL.
func (m ScramMechanism) String() string {
	switch m {
	case ScramSHA256:
		return "SCRAM-SHA-256"
	case ScramSHA512:
		return "SCRAM-SHA-512"
	}
	return fmt.Sprintf("SCRAM mechanism %d", int32(m))
}

// Secret is a byte string that prints as "(redacted)", so that it cannot end up in a log by accident.
//
// The protection ends at a conversion. In particular, protobuf records hold plain bytes, so pass them through Redacted
// before showing them.
type Secret string

const redacted = "(redacted)"

// Format implements fmt.Formatter for every verb.
func (Secret) Format(s fmt.State, _ rune) { _, _ = io.WriteString(s, redacted) }

// MarshalText keeps a secret out of JSON and YAML.
func (Secret) MarshalText() ([]byte, error) { return []byte(redacted), nil }

// ScramID identifies a credential. A user has at most one for each mechanism.
type ScramID struct {
	// User is the plain name, without the "User:" prefix.
	User      string
	Mechanism ScramMechanism
}

// String returns the user and the mechanism.
func (id ScramID) String() string { return fmt.Sprintf("%s of user %s", id.Mechanism, id.User) }

func compareScramIDs(a, b ScramID) int {
	return cmp.Or(strings.Compare(a.User, b.User), cmp.Compare(a.Mechanism, b.Mechanism))
}

// ScramCredential holds the data that is needed to verify a password (RFC 5802), but not the password. Credentials can
// be compared with ==.
type ScramCredential struct {
	ScramID
	// Salt and Iterations are the parameters of the password hash.
	Salt       Secret
	Iterations int32
	// StoredKey authenticates the client, and ServerKey authenticates the server. They appear only in snapshots and in
	// the metadata log.
	StoredKey, ServerKey Secret
}

// String describes the credential without its secrets.
func (c ScramCredential) String() string {
	return fmt.Sprintf("%s, %d iterations", c.ScramID, c.Iterations)
}

// ScramCredentials yields the credentials, by user and mechanism.
func (img *Image) ScramCredentials() iter.Seq[ScramCredential] { return sortedValues(img.scram) }

// NumScramCredentials returns the number of credentials.
func (img *Image) NumScramCredentials() int { return img.scram.Len() }

// ScramCredential returns one credential.
func (img *Image) ScramCredential(id ScramID) (ScramCredential, bool) { return img.scram.Get(id) }

// Record converts the credential to a metadata record, including its secrets.
func (c ScramCredential) Record() *metadatav1.UserScramCredential {
	return &metadatav1.UserScramCredential{
		Name: c.User, Mechanism: int32(c.Mechanism), Salt: []byte(c.Salt),
		StoredKey: []byte(c.StoredKey), ServerKey: []byte(c.ServerKey),
		Iterations: c.Iterations,
	}
}

func scramFromRecord(r *metadatav1.UserScramCredential) (ScramCredential, error) {
	c := ScramCredential{
		ScramID: ScramID{r.GetName(), ScramMechanism(r.GetMechanism())}, Iterations: r.GetIterations(),
		Salt: Secret(r.GetSalt()), StoredKey: Secret(r.GetStoredKey()), ServerKey: Secret(r.GetServerKey()),
	}
	if err := c.check(); err != nil {
		return c, err
	}
	for _, s := range []struct {
		what string
		is   Secret
	}{{"salt", c.Salt}, {"stored key", c.StoredKey}, {"server key", c.ServerKey}} {
		if s.is == "" || len(s.is) > maxScramBytes {
			return c, fmt.Errorf("%s has %d bytes, want 1 to %d", s.what, len(s.is), maxScramBytes)
		}
	}
	if c.Iterations < 1 {
		return c, fmt.Errorf("iteration count %d must be positive", c.Iterations)
	}
	return c, nil
}

func (id ScramID) check() error {
	if id.Mechanism < 1 {
		return fmt.Errorf("invalid mechanism %d", id.Mechanism)
	}
	return checkText("user name", id.User)
}

func (c ScramCredential) sum() sum {
	var buf canonicalBuf
	s := newCanonical(buf[:], scramObject)
	s = s.string(c.User).int32(int32(c.Mechanism)).int32(c.Iterations)
	s = s.string(string(c.Salt)).string(string(c.StoredKey)).string(string(c.ServerKey))
	return s.sum()
}

// userScramCredential sets a credential.
func (f *fold) userScramCredential(r *metadatav1.UserScramCredential) error {
	c, err := scramFromRecord(r)
	if err != nil {
		return violation(0, "SCRAM credential", "%v", err)
	}
	return scramTable.set(f, c.ScramID, c)
}

func (f *fold) removeUserScramCredential(r *metadatav1.RemoveUserScramCredential) error {
	id := ScramID{r.GetName(), ScramMechanism(r.GetMechanism())}
	if !scramTable.delete(f, id) {
		return violation(0, "SCRAM credential", "there is no %s", id)
	}
	return nil
}

var scramTable = &table[ScramID, ScramCredential]{
	name: "SCRAM credentials", limit: MaxScramCredentials, compare: compareScramIDs,
	field:   "user_scram_credential",
	in:      func(img *Image) **immutable.SortedMap[ScramID, ScramCredential] { return &img.scram },
	changed: func(d *Delta) *[]ScramID { return &d.Security.ScramCredentials },
	sum:     func(_ ScramID, c ScramCredential) sum { return c.sum() },
	record: func(_ ScramID, c ScramCredential) *metadatav1.Record {
		return &metadatav1.Record{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: c.Record()}}
	},
	parse: func(r *metadatav1.Record) (ScramID, ScramCredential, error) {
		c, err := scramFromRecord(r.GetUserScramCredential())
		return c.ScramID, c, err
	},
	line: func(_ ScramID, c ScramCredential) string { return "credential " + c.String() },
	change: func(w *changeWalk, id ScramID, a, b ScramCredential) { // never with salts or keys
		switch {
		case a == b:
		case a == ScramCredential{}:
			w.setting("SCRAM credential", id.String(), "credential", "", fmt.Sprintf("%d iterations", b.Iterations))
		case b == ScramCredential{}:
			w.setting("SCRAM credential", id.String(), "credential", fmt.Sprintf("%d iterations", a.Iterations), "")
		default:
			w.setting("SCRAM credential", id.String(), "credential", "set", "replaced")
		}
	},
}
