package kafka

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// SaslHandshake, key 17, versions 0 to 1: selects the SASL mechanism; see saslSession.
//
// After version 1 the client sends SaslAuthenticate requests (KIP-152). After version 0 it sends the bare messages of
// the mechanism, and a failure closes the connection without an error code.
var saslHandshakeAPI = api{
	key:        17,
	advertised: versions(0, 1),
	served:     versions(0, 1),
	early:      true,
	guard:      guardNone("part of authentication"),
	handle:     handled((*Server).saslHandshake),
}

// reauthenticationInterval is the minimum time between two re-authentications of a connection, as in Kafka.
const reauthenticationInterval = time.Second

func (s *Server) saslHandshake(_ context.Context, c *call, req *kmsg.SASLHandshakeRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.SASLHandshakeResponse](req)
	session := &c.conn.sasl
	open := session.login.Load() != nil
	mayRenew := req.Version > 0 && !session.ends.IsZero() && time.Since(session.renewed) >= reauthenticationInterval
	if !c.conn.usesSASL() || open && !mayRenew || session.failure != nil {
		if resp.ErrorCode = kerr.IllegalSaslState.Code; open && time.Since(session.renewed) < reauthenticationInterval {
			c.conn.refuse("a client has logged in again within a second", "principal", c.conn.principal,
				"connections.max.reauth.ms", c.conn.security.SessionMax[req.Mechanism].Milliseconds(),
				"fix", "raise connections.max.reauth.ms, which is in milliseconds, and the lifetime of the client's token")
		}
		return resp, nil
	}
	if open {
		session.renewed = time.Now()
	}
	server := c.conn.security.SASL
	resp.SupportedMechanisms = server.Mechanisms()
	session.exchange, session.requested, session.bare = server.Start(req.Mechanism), req.Mechanism, req.Version == 0
	if session.exchange == nil {
		resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		session.failure = &authenticationError{"SASL", fmt.Errorf("mechanism %.20q is not in sasl.enabled.mechanisms", req.Mechanism)}
	}
	return resp, nil
}
