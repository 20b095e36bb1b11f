package wire

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// Security holds the credentials for connections to other brokers. The zero value is PLAINTEXT.
type Security struct {
	// TLS provides the certificate and the CAs. Each new connection uses the current files.
	TLS *tlsfiles.Store
	// SASL logs in before the first request, and again before the session ends (KIP-368).
	SASL sasl.Mechanism
}

// connectTLS runs the TLS handshake, and checks that the server is the expected broker. Otherwise a follower would copy
// records from any host that has a certificate for the leader's address. It closes nc after an error.
func connectTLS(ctx context.Context, nc net.Conn, address string, opts Options) (net.Conn, error) {
	conn, err := opts.TLS.Connect(ctx, nc, address)
	if err != nil {
		_ = nc.Close() // err is the more useful error
		return nil, err
	}
	if err := opts.TLS.NodePolicy().CheckServer(conn.Peer, principal.Broker, opts.BrokerID); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// maybeLogIn runs a SASL exchange if the connection needs one. The caller must hold inUse.
func (c *Conn) maybeLogIn(ctx context.Context) error {
	if c.opts.SASL == nil || !c.loggedIn.IsZero() && (c.sessionMs <= 0 || time.Since(c.loggedIn).Milliseconds() < c.sessionMs/4*3) {
		return nil
	}
	c.loggedIn = time.Now()
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeout)
	defer cancel()
	if err := c.logIn(ctx); err != nil {
		return fmt.Errorf("log in with %s: %w", c.opts.SASL.Name(), err)
	}
	return nil
}

func (c *Conn) logIn(ctx context.Context) error {
	resp, err := c.roundTrip(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: c.opts.SASL.Name()}, newFrame)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.(*kmsg.SASLHandshakeResponse).ErrorCode); err != nil {
		return err
	}
	session, message, err := c.opts.SASL.Authenticate(ctx, c.nc.RemoteAddr().String())
	for done := false; !done && err == nil; {
		if resp, err = c.roundTrip(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: message}, newFrame); err != nil {
			return err
		}
		step := resp.(*kmsg.SASLAuthenticateResponse)
		if err := kerr.ErrorForCode(step.ErrorCode); err != nil {
			return err
		}
		c.sessionMs = step.SessionLifetimeMillis
		done, message, err = session.Challenge(step.SASLAuthBytes)
	}
	return err
}
