package sasl

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"strings"

	"github.com/skiffmq/skiff/fsm"
)

// plainUsers implements PLAIN (RFC 4616). It maps user names to password hashes, so that the time of a comparison does
// not depend on the length of the real password.
type plainUsers map[string][sha256.Size]byte

func newPlainUsers(passwords map[string]fsm.Secret) plainUsers {
	users := make(plainUsers, len(passwords))
	for name, password := range passwords {
		users[name] = sha256.Sum256([]byte(password))
	}
	return users
}

// Step implements Exchange.
func (u plainUsers) Step(_ context.Context, _ *fsm.Image, message string) (string, *Login, error) {
	fields := strings.SplitN(message, "\x00", 4)
	if len(fields) != 3 || fields[1] == "" || fields[2] == "" {
		return "", nil, errMalformed
	}
	authorizationID, name, got := fields[0], fields[1], sha256.Sum256([]byte(fields[2]))
	want, known := u[name]
	switch equal := subtle.ConstantTimeCompare(got[:], want[:]) == 1; {
	case !known:
		return "", nil, errUnknownUser
	case !equal:
		return "", nil, fmt.Errorf("wrong password for %q", name)
	case authorizationID != "" && authorizationID != name:
		return "", nil, errAuthorizationID
	}
	return "", &Login{Principal: userPrefix + name}, nil
}
