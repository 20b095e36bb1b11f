package controller

import (
	"crypto/pbkdf2"
	"encoding/base64"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// withCredentials returns a copy of a new token with the SCRAM credentials that brokers check it against.
//
// The password is the token's HMAC in base64 (KIP-48). It is too long to guess, so the token id suffices as the salt.
// One iteration would suffice too, but clients reject fewer than 4,096, which take about 3 ms.
func withCredentials(secret fsm.Secret, t *metadatav1.DelegationToken) (*metadatav1.DelegationToken, error) {
	t = proto.CloneOf(t)
	password, salt := base64.StdEncoding.EncodeToString(TokenHMAC(secret, t.GetTokenId())), []byte(t.GetTokenId())
	for _, m := range []fsm.ScramMechanism{fsm.ScramSHA256, fsm.ScramSHA512} {
		salted, err := pbkdf2.Key(scramHash(m), password, salt, scramIterationsMin, scramHash(m)().Size())
		if err != nil {
			return nil, fmt.Errorf("derive the token's credential for %s: %w", m, err)
		}
		stored, server := scramKeys(m, salted)
		t.Credentials = append(t.Credentials, &metadatav1.UserScramCredential{
			Name: t.GetTokenId(), Mechanism: int32(m), Salt: salt, StoredKey: stored, ServerKey: server, Iterations: scramIterationsMin,
		})
	}
	return t, nil
}
