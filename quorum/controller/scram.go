package controller

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"hash"
	"maps"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// The range of iteration counts that Kafka's ScramControlManager accepts.
const (
	scramIterationsMin = 4096
	scramIterationsMax = 16384
)

// scramHash returns the hash function of a mechanism, or nil if the mechanism is unknown.
func scramHash(m fsm.ScramMechanism) func() hash.Hash {
	switch m {
	case fsm.ScramSHA256:
		return sha256.New
	case fsm.ScramSHA512:
		return sha512.New
	}
	return nil
}

// AlterScramCredentials implements Kafka's AlterUserScramCredentials (KIP-554). Each user is validated separately. A
// user who appears twice is refused, even with different mechanisms.
//
// Only the derived keys are stored. The salted password is enough to log in, so it never reaches the metadata log.
func AlterScramCredentials(img *fsm.Image, env *Env, req *controllerv1.AlterScramCredentialsRequest) Decision[*controllerv1.AlterScramCredentialsResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.AlterScramCredentialsResponse]{Refused: refused}
	}
	a := &scramAlteration{img: img, users: map[string]*scramUser{}}
	for _, d := range req.GetDeletions() {
		a.delete(d)
	}
	for _, u := range req.GetUpsertions() {
		a.upsert(u)
	}
	reply := &controllerv1.AlterScramCredentialsResponse{}
	var records []*metadatav1.Record
	for _, name := range slices.Sorted(maps.Keys(a.users)) {
		u := a.users[name]
		reply.Results = append(reply.Results, &controllerv1.ScramResult{Name: name, Error: u.err})
		if u.err == nil {
			records = append(records, u.record)
		}
	}
	if refused := refuseFull("SCRAM credentials",
		img.NumScramCredentials()+a.added, fsm.MaxScramCredentials); refused != nil {
		return Decision[*controllerv1.AlterScramCredentialsResponse]{Refused: refused}
	}
	batches, refused := env.oneBatch(img,
		reason("scram_credentials_altered", "%d SCRAM credentials were altered", len(records)), records)
	if refused != nil {
		return Decision[*controllerv1.AlterScramCredentialsResponse]{Refused: refused}
	}
	return Decision[*controllerv1.AlterScramCredentialsResponse]{Batches: batches, Reply: reply}
}

// scramAlteration holds the state of one AlterScramCredentials request.
type scramAlteration struct {
	img   *fsm.Image
	users map[string]*scramUser
	// added counts the new credentials, including those of users who are refused later as duplicates.
	added int
}

// scramUser is the result for one user: a record or an error.
type scramUser struct {
	record *metadatav1.Record
	err    *controllerv1.Error
}

// user returns the result for a user, with an error if the name or mechanism is invalid or the user is a duplicate.
func (a *scramAlteration) user(id fsm.ScramID) *scramUser {
	u := a.users[id.User]
	twice := u != nil
	if !twice {
		u = &scramUser{}
		a.users[id.User] = u
	}
	switch {
	case u.err != nil:
	case id.User == "" || len(id.User) > fsm.MaxNameBytes:
		u.err = itemError(controllerv1.ErrorCode_ERROR_CODE_UNACCEPTABLE_CREDENTIAL,
			"the user name has %d bytes; expected 1 to %d", len(id.User), fsm.MaxNameBytes)
	case twice:
		u.err = itemError(controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_RESOURCE,
			"user %.60q is altered twice in the request", id.User)
	case scramHash(id.Mechanism) == nil:
		u.err = itemError(controllerv1.ErrorCode_ERROR_CODE_UNSUPPORTED_SASL_MECHANISM, "unknown SCRAM mechanism %d",
			id.Mechanism)
	}
	return u
}

func (a *scramAlteration) delete(d *controllerv1.ScramDeletion) {
	id := fsm.ScramID{User: d.GetName(), Mechanism: fsm.ScramMechanism(d.GetMechanism())}
	u := a.user(id)
	if u.err != nil {
		return
	}
	if _, ok := a.img.ScramCredential(id); !ok {
		u.err = itemError(controllerv1.ErrorCode_ERROR_CODE_RESOURCE_NOT_FOUND, "there is no credential %s", id)
		return
	}
	u.record = &metadatav1.Record{Kind: &metadatav1.Record_RemoveUserScramCredential{
		RemoveUserScramCredential: &metadatav1.RemoveUserScramCredential{Name: id.User, Mechanism: int32(id.Mechanism)},
	}}
}

func (a *scramAlteration) upsert(w *controllerv1.ScramUpsertion) {
	const unacceptable = controllerv1.ErrorCode_ERROR_CODE_UNACCEPTABLE_CREDENTIAL
	id := fsm.ScramID{User: w.GetName(), Mechanism: fsm.ScramMechanism(w.GetMechanism())}
	u := a.user(id)
	switch n := w.GetIterations(); {
	case u.err != nil:
		return
	case n < scramIterationsMin:
		u.err = itemError(unacceptable, "%s: too few iterations (%d); the minimum is %d", id, n, scramIterationsMin)
	case n > scramIterationsMax:
		u.err = itemError(unacceptable, "%s: too many iterations (%d); the maximum is %d", id, n, scramIterationsMax)
	case len(w.GetSalt()) == 0 || len(w.GetSalt()) > maxSaltBytes ||
		len(w.GetSaltedPassword()) == 0 || len(w.GetSaltedPassword()) > maxSaltBytes:
		u.err = itemError(unacceptable, "%s: the salt has %d bytes and the salted password %d; each must have 1 to %d",
			id, len(w.GetSalt()), len(w.GetSaltedPassword()), maxSaltBytes)
	}
	if u.err != nil {
		return
	}
	if _, ok := a.img.ScramCredential(id); !ok {
		a.added++
	}
	stored, server := scramKeys(id.Mechanism, w.GetSaltedPassword())
	u.record = &metadatav1.Record{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: &metadatav1.UserScramCredential{
		Name: id.User, Mechanism: int32(id.Mechanism), Salt: w.GetSalt(),
		StoredKey: stored, ServerKey: server, Iterations: w.GetIterations(),
	}}}
}

// maxSaltBytes bounds the salt and the salted password, which the client chooses (I20).
const maxSaltBytes = 1024

// scramKeys derives StoredKey and ServerKey (RFC 5802, section 3).
func scramKeys(m fsm.ScramMechanism, saltedPassword []byte) (stored, server []byte) {
	h := scramHash(m)
	mac := func(text string) []byte {
		w := hmac.New(h, saltedPassword)
		w.Write([]byte(text))
		return w.Sum(nil)
	}
	w := h()
	w.Write(mac("Client Key"))
	return w.Sum(nil), mac("Server Key")
}

// ListScramCredentials returns users, mechanisms and iteration counts. It never returns salts or keys.
func ListScramCredentials(img *fsm.Image, _ *Env, req *controllerv1.ListScramCredentialsRequest) Decision[*controllerv1.ListScramCredentialsResponse] {
	reply := &controllerv1.ListScramCredentialsResponse{}
	for c := range img.ScramCredentials() {
		if len(req.GetNames()) == 0 || slices.Contains(req.GetNames(), c.User) {
			reply.Credentials = append(reply.Credentials,
				&controllerv1.ScramCredentialInfo{Name: c.User, Mechanism: int32(c.Mechanism), Iterations: c.Iterations})
		}
	}
	return Decision[*controllerv1.ListScramCredentialsResponse]{Reply: reply}
}
