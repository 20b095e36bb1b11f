// Package sasl implements the SASL mechanisms PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER.
//
// The package handles the messages of a mechanism. Package brokerd/kafka carries them in Kafka requests.
//
// Errors are safe to log, because they never quote a client's message. They include a user name only if that user
// exists, since people sometimes type a password in its place.
package sasl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
)

// The names of the supported mechanisms.
const (
	Plain       = "PLAIN"
	ScramSHA256 = "SCRAM-SHA-256"
	ScramSHA512 = "SCRAM-SHA-512"
	OAuthBearer = "OAUTHBEARER"
)

// userPrefix turns a user name into a principal.
const userPrefix = "User:"

var (
	// ErrUnavailable is returned when the server cannot check a credential at the moment. The credential may be valid, so
	// the client should retry. All other errors of [Exchange.Step] are the client's fault.
	ErrUnavailable = errors.New("cannot check credentials")

	errMalformed       = errors.New("malformed message")
	errUnknownUser     = errors.New("unknown user, or the user has no credential for this mechanism")
	errAuthorizationID = errors.New("the authorization id differs from the user name")
)

// Config holds the SASL settings of one listener.
type Config struct {
	// Mechanisms lists the enabled mechanisms.
	Mechanisms []string
	// Passwords maps the users of PLAIN to their passwords. The users of SCRAM are in the metadata.
	Passwords map[string]fsm.Secret
	// OAuth is used if OAUTHBEARER is enabled.
	OAuth OAuthConfig
}

// Server authenticates the clients of one listener. It is safe for concurrent use.
type Server struct {
	config Config
	plain  plainUsers
	keys   *keySet
}

// NewServer returns a server. OAUTHBEARER works only while [Server.Run] is running.
func NewServer(config Config, logger hclog.Logger) *Server {
	return &Server{config: config, plain: newPlainUsers(config.Passwords), keys: newKeySet(config.OAuth, logger)}
}

// Run keeps the signing keys for OAUTHBEARER up to date until ctx is done. It returns at once if that mechanism is
// disabled.
func (s *Server) Run(ctx context.Context) {
	if slices.Contains(s.config.Mechanisms, OAuthBearer) {
		s.keys.run(ctx)
	}
}

// SigningKeys reports whether the server needs signing keys and has never had any. It also returns the error of the
// last fetch. s may be nil.
func (s *Server) SigningKeys() (missing bool, failure error) {
	if s == nil || !slices.Contains(s.config.Mechanisms, OAuthBearer) {
		return false, nil
	}
	s.keys.mu.Lock()
	defer s.keys.mu.Unlock()
	return len(s.keys.keys) == 0, s.keys.failure
}

// Mechanisms returns the enabled mechanisms. The caller must not modify the slice.
func (s *Server) Mechanisms() []string { return s.config.Mechanisms }

// Start begins an authentication. It returns nil if the mechanism is not enabled.
func (s *Server) Start(mechanism string) Exchange {
	if !slices.Contains(s.config.Mechanisms, mechanism) {
		return nil
	}
	switch mechanism {
	case Plain:
		return s.plain
	case ScramSHA256:
		return newScramExchange(fsm.ScramSHA256)
	case ScramSHA512:
		return newScramExchange(fsm.ScramSHA512)
	case OAuthBearer:
		return &oauthExchange{config: &s.config.OAuth, keys: s.keys}
	}
	return nil
}

// Exchange is the server's side of one authentication.
type Exchange interface {
	// Step processes the client's next message and returns the reply. The exchange ends with a login or an error, after
	// at most two steps, and must not be used afterwards. img has the SCRAM credentials and delegation tokens.
	Step(ctx context.Context, img *fsm.Image, message string) (reply string, login *Login, err error)
}

// Login is a successful authentication. It is immutable.
type Login struct {
	// Principal is for example "User:alice". For a delegation token, it is the token's owner.
	Principal string
	// Expires is when the credential expires. It is zero for a password.
	Expires time.Time
	// TokenID is set if the client used a delegation token.
	TokenID string
	// user is set if the client used the password of a SCRAM user.
	user fsm.ScramID
}

// Revoked reports whether the login's SCRAM credential or delegation token was removed, or the token now expires
// earlier. A new password revokes nothing, so that running applications survive a rotation.
func (l *Login) Revoked(img *fsm.Image) bool {
	switch {
	case l.TokenID != "":
		token, ok := img.Token(l.TokenID)
		return !ok || token.ExpiryTimeMs < l.Expires.UnixMilli()
	case l.user.User != "":
		_, ok := img.ScramCredential(l.user)
		return !ok
	}
	return false
}

// cutGS2Header removes the header with which SCRAM and OAUTHBEARER begin, for example "n,a=alice," (RFC 5801, section
// 4). It rejects channel binding, which Kafka's protocol does not offer.
func cutGS2Header(message string) (authorizationID, rest string, err error) {
	fields := strings.SplitN(message, ",", 3)
	if len(fields) < 3 || fields[0] != "n" && fields[0] != "y" {
		return "", "", fmt.Errorf("%w: want a header without channel binding", errMalformed)
	}
	if fields[1] != "" {
		authorizationID, err = decodeName(fields[1], "a=")
	}
	return authorizationID, fields[2], err
}

var (
	nameDecoder = strings.NewReplacer("=2C", ",", "=3D", "=")
	nameEncoder = strings.NewReplacer(",", "=2C", "=", "=3D")
)

// decodeName returns the name in an attribute such as "n=a=2Cb". Like Kafka, it does not apply SASLprep.
func decodeName(attribute, prefix string) (string, error) {
	encoded, ok := strings.CutPrefix(attribute, prefix)
	name := nameDecoder.Replace(encoded)
	if !ok || nameEncoder.Replace(name) != encoded {
		return "", fmt.Errorf("%w: invalid name", errMalformed)
	}
	return name, nil
}
