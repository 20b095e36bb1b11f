package sasl

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// scramMessageBytesMax bounds a client's message, which the exchange keeps in memory. It fits two escaped names.
const scramMessageBytesMax = 8 << 10

// scramExchange implements SCRAM (RFC 5802) and Kafka's extension for delegation tokens (KIP-48).
// docs/internals/design/security.md#scram explains why it does not use a library.
//
//	client: n,,n=USER,r=NONCE1[,tokenauth=true]
//	server: r=NONCE1NONCE2,s=SALT,i=ITERATIONS
//	client: c=biws,r=NONCE1NONCE2,p=PROOF
//	server: v=SIGNATURE
type scramExchange struct {
	mechanism   fsm.ScramMechanism
	hash        func() hash.Hash
	serverNonce string

	// The first step sets the following. name is a token id if isToken is set.
	header, name, clientNonce string
	isToken                   bool
	credential                fsm.ScramCredential
	// transcript is the beginning of the RFC's AuthMessage, which both sides sign.
	transcript string
}

func newScramExchange(mechanism fsm.ScramMechanism) *scramExchange {
	e := &scramExchange{mechanism: mechanism, hash: sha256.New, serverNonce: rand.Text()}
	if mechanism == fsm.ScramSHA512 {
		e.hash = sha512.New
	}
	return e
}

// Step implements Exchange.
func (e *scramExchange) Step(_ context.Context, img *fsm.Image, message string) (string, *Login, error) {
	if len(message) > scramMessageBytesMax {
		return "", nil, errMalformed
	}
	if e.transcript == "" {
		reply, err := e.first(img, message)
		return reply, nil, err
	}
	return e.final(img, message)
}

// first handles the client's first message. As in Kafka, an unknown user already fails here.
func (e *scramExchange) first(img *fsm.Image, message string) (string, error) {
	authorizationID, bare, err := cutGS2Header(message)
	if err != nil {
		return "", err
	}
	fields := strings.Split(bare, ",")
	if len(fields) < 2 || !strings.HasPrefix(fields[1], "r=") || fields[1] == "r=" {
		return "", errMalformed
	}
	if e.name, err = decodeName(fields[0], "n="); err != nil {
		return "", err
	}
	if authorizationID != "" && authorizationID != e.name {
		return "", errAuthorizationID
	}
	e.header, e.clientNonce = strings.TrimSuffix(message, bare), strings.TrimPrefix(fields[1], "r=")
	e.isToken = slices.ContainsFunc(fields[2:], func(f string) bool { return strings.EqualFold(f, "tokenauth=true") })
	if e.credential, _, err = e.lookup(img); err != nil {
		return "", err
	}
	reply := fmt.Sprintf("r=%s%s,s=%s,i=%d",
		e.clientNonce, e.serverNonce, encode([]byte(e.credential.Salt)), e.credential.Iterations)
	e.transcript = bare + "," + reply + ","
	return reply, nil
}

// final verifies the client's proof.
func (e *scramExchange) final(img *fsm.Image, message string) (string, *Login, error) {
	withoutProof, encodedProof, _ := strings.Cut(message, ",p=")
	fields := strings.Split(withoutProof, ",")
	proof, err := base64.StdEncoding.DecodeString(encodedProof)
	h := e.hash()
	if err != nil || len(proof) != h.Size() || len(fields) < 2 || fields[0] != "c="+encode([]byte(e.header)) {
		return "", nil, errMalformed
	}
	// librdkafka before 2.6.1 sends its own nonce twice. That is harmless, because the proof still covers ours.
	if nonce := e.clientNonce + e.serverNonce; fields[1] != "r="+nonce && fields[1] != "r="+e.clientNonce+nonce {
		return "", nil, errors.New("wrong nonce")
	}
	clientKey := e.sign(e.credential.StoredKey, withoutProof)
	subtle.XORBytes(clientKey, clientKey, proof)
	h.Write(clientKey)
	if !hmac.Equal(h.Sum(nil), []byte(e.credential.StoredKey)) {
		return "", nil, fmt.Errorf("wrong password for %q", e.name)
	}
	current, login, err := e.lookup(img)
	if err != nil {
		return "", nil, err
	}
	if current != e.credential { // it may be the same password with a new salt
		return "", nil, fmt.Errorf("%w: the credential of %q changed during the login", ErrUnavailable, e.name)
	}
	return "v=" + encode(e.sign(e.credential.ServerKey, withoutProof)), login, nil
}

// sign returns the HMAC of the whole exchange.
func (e *scramExchange) sign(key fsm.Secret, finalWithoutProof string) []byte {
	mac := hmac.New(e.hash, []byte(key))
	mac.Write([]byte(e.transcript + finalWithoutProof))
	return mac.Sum(nil)
}

// lookup returns the credential that the client must prove, and the login that it grants.
func (e *scramExchange) lookup(img *fsm.Image) (fsm.ScramCredential, *Login, error) {
	id := fsm.ScramID{User: e.name, Mechanism: e.mechanism}
	if !e.isToken {
		credential, ok := img.ScramCredential(id)
		if !ok {
			return credential, nil, errUnknownUser
		}
		return credential, &Login{Principal: userPrefix + e.name, user: id}, nil
	}
	token, ok := img.Token(e.name)
	if !ok {
		return fsm.ScramCredential{}, nil, errors.New("unknown delegation token")
	}
	expires := time.UnixMilli(token.ExpiryTimeMs)
	if !time.Now().Before(expires) {
		return fsm.ScramCredential{}, nil, fmt.Errorf("delegation token %s has expired", token.ID)
	}
	for _, credential := range token.Credentials {
		if credential.ScramID == id {
			return credential, &Login{Principal: token.Owner, Expires: expires, TokenID: token.ID}, nil
		}
	}
	return fsm.ScramCredential{}, nil, fmt.Errorf(
		"delegation token %s was created before skiff.version 2 and cannot log in", token.ID)
}

func encode(b []byte) string { return base64.StdEncoding.EncodeToString(b) }
