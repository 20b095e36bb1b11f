package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// SaslAuthenticate, key 36, versions 0 to 2: carries one message of the SASL exchange; see saslSession.
//
// All failures have the same code and text, and only the broker's log has the reason. From version 1, the last response
// says when the client must authenticate again (KIP-368).
var saslAuthenticateAPI = api{
	key:        36,
	advertised: versions(0, 2),
	served:     versions(0, 2),
	early:      true, // stepSASL waits, with a timeout
	guard:      guardNone("part of authentication"),
	handle:     handled((*Server).saslAuthenticate),
}

const authenticationFailed = "Authentication failed: invalid credentials"

func (s *Server) saslAuthenticate(ctx context.Context, c *call, req *kmsg.SASLAuthenticateRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.SASLAuthenticateResponse](req)
	session := &c.conn.sasl
	if session.exchange == nil {
		resp.ErrorCode, resp.ErrorMessage = kerr.IllegalSaslState.Code, messageOf("no SASL exchange is in progress")
		return resp, nil
	}
	reply, err := c.conn.stepSASL(ctx, req.SASLAuthBytes)
	if failure, ok := errors.AsType[*authenticationError](err); ok {
		session.failure = failure
		resp.ErrorCode, resp.ErrorMessage = kerr.SaslAuthenticationFailed.Code, messageOf(authenticationFailed)
		return resp, nil
	}
	if err != nil {
		return nil, err
	}
	resp.SASLAuthBytes = reply
	if session.exchange == nil && !session.ends.IsZero() {
		// Zero would mean that the session has no end.
		resp.SessionLifetimeMillis = max(time.Until(session.ends).Round(time.Millisecond).Milliseconds(), 1)
	}
	return resp, nil
}
