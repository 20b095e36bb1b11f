package kafka

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// saslSession is the state of a connection on a SASL listener. Until the session is open, only the requests in the
// diagram are allowed. Any other closes the connection before its body is read. ApiVersions and SaslHandshake during
// the exchange get ILLEGAL_SASL_STATE first.
//
//	        ApiVersions (once)      SaslAuthenticate
//	          +---+                    +---+
//	          v   |   SaslHandshake    v   |     SaslAuthenticate
//	accept -> new --------------------> exchange ------------------> open
//	                                        ^      SaslHandshake      |
//	                                        +-------------------------+
//	                                  (only if the session has an end, KIP-368)
type saslSession struct {
	// An ApiVersions request with an unsupported version sets only triedVersions, and may be repeated once.
	triedVersions, sentVersions bool
	// exchange is the login in progress, and requested is its mechanism. bare is set after SaslHandshake version 0.
	exchange  sasl.Exchange
	requested string
	bare      bool
	// login is nil until the first exchange succeeds. It is the only field that other goroutines read.
	login     atomic.Pointer[sasl.Login]
	mechanism string
	// ends is the deadline for the next re-authentication, or zero. renewed is when the last one began.
	ends, renewed time.Time
	// failure ends the connection after the current response.
	failure error
}

// usesSASL reports whether the connection's listener requires SASL.
func (c *conn) usesSASL() bool { return c.security != nil && c.security.SASL != nil }

// admitSASL checks that the session's state allows a request.
func (c *conn) admitSASL(header wire.RequestHeader, size int) error {
	if !c.usesSASL() {
		return nil
	}
	session, key := &c.sasl, kmsg.Key(header.Key)
	allowed := key == kmsg.SASLHandshake
	switch {
	case session.exchange != nil:
		if key == kmsg.ApiVersions || key == kmsg.SASLHandshake { // their handlers respond with ILLEGAL_SASL_STATE
			session.failure = &authenticationError{"SASL", fmt.Errorf("unexpected %s request during the login", key.Name())}
		}
		allowed = key == kmsg.SASLAuthenticate || session.failure != nil
	case session.login.Load() != nil:
		if key == kmsg.SASLHandshake || session.ends.IsZero() || time.Now().Before(session.ends) {
			return nil
		}
		c.security.expired.Add(1)
		c.refuse("connection closed: its SASL session has expired", "principal", c.principal,
			"fix", "let the client re-authenticate (KIP-368), or raise connections.max.reauth.ms and the lifetime of its token")
		return fmt.Errorf("%w: the SASL session has expired", errGone)
	case key == kmsg.ApiVersions:
		allowed = !session.sentVersions
		session.sentVersions, session.triedVersions = session.triedVersions || !isUnknownApiVersions(header), true
	}
	if !allowed {
		return &authenticationError{"SASL", fmt.Errorf("unexpected %s request before the login; check the client's security.protocol", key.Name())}
	}
	if err := wire.CheckSize(size, c.security.SASLBytesMax); err != nil {
		return &authenticationError{"SASL", fmt.Errorf("%w (sasl.server.max.receive.size)", err)}
	}
	return nil
}

// loginItemsMax bounds the tagged fields of a request before the login. Kafka defines none for these requests.
const loginItemsMax = 64

// checkLoginItems rejects a request that an unauthenticated client has padded with tagged fields. They would take the
// memory that authenticated clients need.
func (c *conn) checkLoginItems(items int) error {
	if c.usesSASL() && c.sasl.login.Load() == nil && items > loginItemsMax {
		return &authenticationError{"SASL", fmt.Errorf("a request before the login has more than %d tagged fields", loginItemsMax)}
	}
	return nil
}

// continueSASL runs between two requests. It ends the connection after a failed login. After SaslHandshake version 0 it
// runs the exchange, whose messages then are frames without a Kafka header.
func (c *conn) continueSASL(ctx context.Context) error {
	for c.sasl.bare && c.sasl.exchange != nil {
		if err := c.expectBytes(c.server.limits.AuthenticationTimeout); err != nil {
			return err
		}
		message, err := wire.ReadFrame(c.br, c.security.SASLBytesMax)
		if err != nil {
			return readError(err)
		}
		reply, err := c.stepSASL(ctx, message)
		if err != nil {
			return err
		}
		if err := c.send(net.Buffers{kbin.AppendBytes(nil, reply)}); err != nil {
			return fmt.Errorf("%w: write: %w", errGone, err)
		}
	}
	return c.sasl.failure
}

// stepSASL passes a message to the exchange and returns its reply.
//
// Clients do not retry a failed authentication, but they do retry a closed connection. So the error is an
// *authenticationError only if the client is at fault. For the same reason, stepSASL waits until the metadata is current.
func (c *conn) stepSASL(ctx context.Context, message []byte) ([]byte, error) {
	s := c.server
	ctx, cancel := context.WithTimeout(ctx, s.limits.AuthenticationTimeout)
	defer cancel()
	if err := s.awaitOpen(ctx); err != nil {
		return nil, err
	}
	reply, login, err := c.sasl.exchange.Step(ctx, s.config.Image(), string(message))
	if login != nil {
		err = c.openSession(login)
	}
	if err == nil || errors.Is(err, sasl.ErrUnavailable) {
		return []byte(reply), err
	}
	s.pause(c.security.FailureDelay)
	return nil, &authenticationError{c.sasl.requested, err}
}

// openSession starts or extends the session after a successful exchange.
func (c *conn) openSession(login *sasl.Login) error {
	session, byToken := &c.sasl, login.TokenID != ""
	again := session.login.Swap(login) != nil
	switch {
	case login.Revoked(c.server.config.Image()): // CloseRevoked may have run before the swap
		return fmt.Errorf("%w: the credential changed during the login", sasl.ErrUnavailable)
	case !again:
		c.authenticated(login.Principal, byToken)
	case login.Principal != c.principal || byToken != c.byToken || session.requested != session.mechanism:
		return fmt.Errorf("%s cannot re-authenticate as another user or with another mechanism", c.principal)
	default:
		c.security.renewed.Add(1)
	}
	session.exchange, session.mechanism, session.ends = nil, session.requested, login.Expires
	limit := c.security.SessionMax[session.mechanism]
	if limit > 0 && (session.ends.IsZero() || limit < time.Until(session.ends)) {
		session.ends = time.Now().Add(limit)
	}
	return nil
}

// CloseRevoked closes the connections whose SCRAM credential or delegation token was removed. The broker calls it for
// each delta, after Config.Image has begun to return img.
func (s *Server) CloseRevoked(d *fsm.Delta, img *fsm.Image) {
	if len(d.Security.ScramCredentials)+len(d.Security.Tokens) == 0 {
		return
	}
	s.eachConn(func(c *conn) {
		if login := c.sasl.login.Load(); login != nil && login.Revoked(img) {
			c.security.revoked.Add(1)
			s.limited.Warn("connection closed: its credential was revoked", "client", c.peer, "principal", login.Principal)
			_ = c.nc.Close() // its goroutine sees the error of its next read or write
		}
	})
}

// logAuthenticationFailure reports whether the connection ended with a failed authentication. It logs and counts that.
func (c *conn) logAuthenticationFailure(err error) bool {
	if rejected := sasl.Rejected(c.sasl.exchange); rejected != nil {
		err = &authenticationError{c.sasl.requested, rejected}
	} else if errors.Is(err, sasl.ErrUnavailable) {
		err = &authenticationError{c.sasl.requested, err}
	}
	failure, ok := errors.AsType[*authenticationError](err)
	if ok {
		c.security.failed.Add(1)
		// OpenSSL sends its alert without encryption, which Go reports as a wrong MAC.
		text := strings.Replace(failure.Error(), "bad record MAC",
			"bad record MAC (usually a client that does not trust the broker's certificate)", 1)
		c.server.limited.WarnKind(failure.step, "authentication failed",
			"client", c.peer, "listener", c.listener, "error", text)
	}
	return ok
}
