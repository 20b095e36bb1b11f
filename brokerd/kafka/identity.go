package kafka

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/connlimit"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// anonymous is Kafka's principal for an unauthenticated connection.
const anonymous = "User:ANONYMOUS"

// identity is the result of authenticating a connection. It does not change once the connection serves requests.
type identity struct {
	// principal has the form that ACLs use, for example "User:alice" or "User:CN=admin".
	principal string
	// byToken is set if the client logged in with a delegation token. The principal is then the token's owner.
	byToken bool
	// isBroker is set if the client's certificate names a broker of this cluster, and the listener is one of
	// Config.FollowerListeners. Other listeners may trust a CA that is not ours, which could write any name.
	isBroker bool
}

// ListenerSecurity configures how a listener authenticates its clients. The zero value is PLAINTEXT.
type ListenerSecurity struct {
	// TLS is set for SSL and SASL_SSL.
	TLS *tlsfiles.Store
	// SASL is set for SASL_PLAINTEXT and SASL_SSL. The user's name then replaces the principal of a certificate.
	SASL *sasl.Server
	// SessionMax is how long a SASL login is valid, by mechanism (connections.max.reauth.ms). Zero means no limit.
	SessionMax map[string]time.Duration
	// FailureDelay delays the response to a failed SASL login.
	FailureDelay time.Duration
	// SASLBytesMax caps the frames before and during a SASL login. Default 64 KiB.
	SASLBytesMax int
}

// securedListener holds the settings and the counters of a listener.
type securedListener struct {
	ListenerSecurity
	succeeded, renewed, failed, expired, revoked atomic.Int64
}

// AuthenticationStats holds the counters of one listener with TLS or SASL.
type AuthenticationStats struct {
	// Succeeded counts authenticated connections, and Renewed their re-authentications.
	Succeeded, Renewed int64
	// Failed counts failed TLS handshakes and SASL logins. It excludes clients that only disconnected.
	Failed int64
	// Expired and Revoked count the connections that were closed because their session ended or their credential was
	// removed.
	Expired, Revoked int64
}

// The number of connections that may be authenticating is a quarter of Limits.ConnectionsMax, within these bounds.
const authenticatingMin, authenticatingMax = 16, 4096

// secureListeners sets up Config.Security.
func (s *Server) secureListeners() {
	size := min(max(s.limits.ConnectionsMax/4, authenticatingMin), authenticatingMax)
	s.authenticating = connlimit.NewQueue(connlimit.Limits{Total: size, Reserved: size / 8})
	if s.audit = access.NewAudit(s.logger); s.config.Authorizer != nil {
		s.audit = s.config.Authorizer.Audit()
	}
	s.secured = map[string]*securedListener{}
	for name, security := range s.config.Security {
		if security.TLS != nil || security.SASL != nil {
			setDefault(&security.SASLBytesMax, freeFrameBytes)
			s.secured[name] = &securedListener{ListenerSecurity: security}
		}
	}
}

func (s *Server) authenticationStats() map[string]AuthenticationStats {
	stats := make(map[string]AuthenticationStats, len(s.secured))
	for name, l := range s.secured {
		stats[name] = AuthenticationStats{
			Succeeded: l.succeeded.Load(), Renewed: l.renewed.Load(),
			Failed: l.failed.Load(), Expired: l.expired.Load(), Revoked: l.revoked.Load(),
		}
	}
	return stats
}

// beginAuthentication bounds the time and the number of unauthenticated connections. At the limit it closes an old
// connection instead of the new one, so that silent connections cannot block the listener.
func (c *conn) beginAuthentication() {
	s := c.server
	if c.security == nil {
		return
	}
	c.authenticationTimer = time.AfterFunc(s.limits.AuthenticationTimeout, func() {
		c.refuse("connection closed: the login took too long", "limit", s.limits.AuthenticationTimeout)
		_ = c.nc.Close() // its goroutine sees the error
	})
	if oldest := s.authenticating.Add(c.nc, c.listener == s.config.ProtectedListener); oldest != nil {
		s.limited.Warn("connection closed: too many connections have not authenticated",
			"client", oldest.RemoteAddr().String())
		_ = oldest.Close() // its goroutine sees the error of its next read
	}
}

// endAuthentication undoes beginAuthentication. It is safe to call twice.
func (c *conn) endAuthentication() {
	if c.authenticationTimer != nil {
		c.authenticationTimer.Stop()
		c.authenticationTimer = nil
		c.server.authenticating.Remove(c.nc)
	}
}

// authenticated gives the connection its identity.
func (c *conn) authenticated(user string, byToken bool) {
	c.endAuthentication()
	c.identity = identity{principal: user, byToken: byToken}
	if c.tls != nil && slices.Contains(c.server.config.FollowerListeners, c.listener) {
		cluster := c.security.TLS.NodePolicy().Cluster
		c.isBroker = slices.ContainsFunc(c.tls.Peer.Nodes, func(n principal.Node) bool { return n.Cluster == cluster && n.Role == principal.Broker })
	}
	if c.isBroker {
		c.tls.KeepAfterExpiry()
	}
	c.security.succeeded.Add(1)
	c.server.logger.Debug("client authenticated", "client", c.peer, "listener", c.listener, "principal", user)
}

// isRegisteredBroker reports whether the client's certificate names a broker that is registered now.
func (c *call) isRegisteredBroker() bool {
	return c.conn.isBroker && slices.ContainsFunc(c.conn.tls.Peer.Nodes, func(n principal.Node) bool {
		_, registered := c.server.config.Image().Broker(n.ID)
		return n.Role == principal.Broker && registered
	})
}

// certifiedAsBroker reports whether the client's certificate lets it act as a broker, and logs a denial.
//
// The check applies where certificates can identify brokers: the listener asks for them, and ours has a node name.
// Elsewhere only the authorizer decides, as in Kafka.
func (c *call) certifiedAsBroker(id int32) bool {
	conn := c.conn
	if conn.tls == nil || !conn.security.TLS.AsksForCertificates() {
		return true
	}
	policy := conn.security.TLS.NodePolicy()
	if policy.Cluster == "" && !policy.RequireName {
		return true
	}
	user, err := principal.Parse(conn.principal)
	if err == nil {
		clusterAction := c.server.config.Authorizer != nil && c.hasClusterAction()
		err = policy.Check(principal.Peer{Principal: user, Nodes: conn.tls.Peer.Nodes}, principal.Broker, id, clusterAction)
	}
	if err != nil {
		// The event omits the claimed id. Otherwise a client could cause a new log line with each id.
		c.server.audit.Denied(access.Event{
			Client:  authorizer.Client{Principal: conn.principal, Address: conn.address},
			Request: kmsg.NameForKey(c.header.Key), Reason: access.ReasonWrongNode,
		})
	}
	return err == nil
}

// authenticationError ends a connection that failed the TLS handshake or SASL.
type authenticationError struct {
	// step is "TLS", "SASL" or the name of an enabled mechanism.
	step string
	err  error
}

// Error implements error.
func (e *authenticationError) Error() string { return e.step + ": " + e.err.Error() }
