package sasl

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/skiffmq/skiff/fsm"
)

// OAuthConfig holds the settings of OAUTHBEARER (KIP-768).
type OAuthConfig struct {
	// KeysURL locates the identity provider's JSON Web Key Set. Its scheme is https, http or file.
	KeysURL *url.URL
	// KeysTLS configures the connection to KeysURL. Nil selects the system's CAs.
	KeysTLS *tls.Config
	// Refresh is the time between two fetches of the keys. After a failure, the time doubles from RetryMin to RetryMax.
	// All three must be positive.
	Refresh, RetryMin, RetryMax time.Duration
	// A token must name one of Audiences. If the list is empty, it must name no audience (RFC 7519, section 4.1.3).
	Audiences []string
	// Issuer must equal the token's issuer, unless it is empty.
	Issuer string
	// ClockSkew is how much the provider's clock may differ from ours.
	ClockSkew time.Duration
	// SubjectClaim names the claim with the user name, usually "sub".
	SubjectClaim string
}

// algorithms lists the accepted signatures. It has no HMAC, because a client could use the public key as its secret.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// oauthExchange implements OAUTHBEARER (RFC 7628) with signed JSON Web Tokens.
type oauthExchange struct {
	config *OAuthConfig
	keys   *keySet
	// rejected is why the token is invalid. The RFC has the server send a status and the client acknowledge it, before the
	// exchange fails.
	rejected error
}

// Step implements Exchange.
func (e *oauthExchange) Step(ctx context.Context, _ *fsm.Image, message string) (string, *Login, error) {
	if e.rejected != nil {
		return "", nil, e.rejected
	}
	authorizationID, token, err := parseBearer(message)
	if err != nil {
		return "", nil, err
	}
	login, err := e.verify(ctx, token)
	switch {
	case errors.Is(err, ErrUnavailable):
		return "", nil, err
	case err != nil:
		e.rejected = err
		return `{"status":"invalid_token"}`, nil, nil
	case authorizationID != "" && userPrefix+authorizationID != login.Principal:
		return "", nil, errAuthorizationID
	}
	return "", login, nil
}

// Rejected returns why an unfinished exchange is going to fail, or nil. Some clients disconnect when they see the
// status of OAUTHBEARER, so Step never gets to return the reason.
func Rejected(e Exchange) error {
	if oauth, ok := e.(*oauthExchange); ok {
		return oauth.rejected
	}
	return nil
}

// parseBearer parses a message such as "n,,\x01auth=Bearer TOKEN\x01\x01". It ignores extensions (KIP-342).
func parseBearer(message string) (authorizationID, token string, err error) {
	authorizationID, pairs, err := cutGS2Header(message)
	if err != nil {
		return "", "", err
	}
	_, auth, _ := strings.Cut(pairs, "\x01auth=")
	auth, _, _ = strings.Cut(auth, "\x01")
	scheme, token, _ := strings.Cut(auth, " ")
	if !strings.EqualFold(scheme, "Bearer") || !strings.HasSuffix(pairs, "\x01\x01") {
		return "", "", errMalformed
	}
	return authorizationID, strings.TrimLeft(token, " "), nil
}

// verify checks a token's signature and claims. It drops the parser's errors, because they can quote the token.
func (e *oauthExchange) verify(ctx context.Context, text string) (*Login, error) {
	token, err := jwt.ParseSigned(text, algorithms)
	if err != nil {
		return nil, errors.New("the token is not a JWT with an RSA, ECDSA or EdDSA signature")
	}
	keys, err := e.keys.find(ctx, token.Headers[0].KeyID) // the compact form has exactly one header
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		var standard jwt.Claims
		var all map[string]any
		if token.Claims(key.Key, &standard, &all) == nil {
			subject, _ := all[e.config.SubjectClaim].(string)
			return e.config.checkClaims(standard, subject)
		}
	}
	return nil, errors.New("the token has an invalid signature or malformed claims")
}

func (c *OAuthConfig) checkClaims(claims jwt.Claims, subject string) (*Login, error) {
	switch err := claims.ValidateWithLeeway(jwt.Expected{Issuer: c.Issuer, AnyAudience: c.Audiences}, c.ClockSkew); {
	case strings.TrimSpace(subject) == "" || len(userPrefix+subject) > fsm.MaxNameBytes:
		return nil, fmt.Errorf("the token has no valid user name in the claim %q", c.SubjectClaim)
	case err != nil:
		return nil, fmt.Errorf("token of %q: %w", subject, err)
	case claims.Expiry == nil:
		return nil, fmt.Errorf("the token of %q has no expiry time", subject)
	case len(c.Audiences) == 0 && len(claims.Audience) > 0:
		return nil, fmt.Errorf("the token of %q has an audience, but sasl.oauthbearer.expected.audience is not set", subject)
	}
	return &Login{Principal: userPrefix + subject, Expires: claims.Expiry.Time().Add(c.ClockSkew)}, nil
}
