package tlsfiles

import (
	"crypto/x509"
	"slices"
	"time"
)

// reconnectBefore is how long before its old certificate expires a dialer reconnects with the renewed one.
const reconnectBefore = time.Hour

// KeepAfterExpiry marks the peer as a node of the cluster. Its connection then outlives its certificate, with a warning,
// because a forgotten renewal must not stop replication or the quorum (docs/internals/design/security.md#expiry).
//
// It does nothing if the certificate is only for clients and has no node name. Its holder may be a super user, who can
// pose as a node.
func (c *Conn) KeepAfterExpiry() {
	if len(c.Peer.Nodes) > 0 || len(c.chain) > 0 && !onlyForClients(c.chain[0]) {
		c.node.Store(true)
	}
}

func onlyForClients(leaf *x509.Certificate) bool {
	usages := leaf.ExtKeyUsage
	return len(usages) > 0 && !slices.Contains(usages, x509.ExtKeyUsageServerAuth) && !slices.Contains(usages, x509.ExtKeyUsageAny)
}

// watchExpiry arranges to close an accepted connection when the client's certificate or its CA expires.
func (c *Conn) watchExpiry() {
	var expires time.Time
	for _, path := range c.ConnectionState().VerifiedChains {
		if end := firstExpiry(path); end.After(expires) {
			expires = end
		}
	}
	if expires.IsZero() {
		return // Config.Optional: the client could as well connect without a certificate
	}
	c.expiry = time.AfterFunc(time.Until(expires), func() {
		fields := []any{"principal", c.Peer.Principal.String(), "address", c.RemoteAddr().String(), "expired", expires.Format(time.RFC3339)}
		if c.node.Load() {
			c.store.limited.Warn("a node's certificate has expired; it keeps this connection, but cannot open another", append(fields, "fix", "run `skiff pki renew`, and install the files on that node")...)
			return
		}
		c.store.limited.Warn("closed a connection because the client's certificate has expired", fields...)
		c.abort()
	})
}

func firstExpiry(path []*x509.Certificate) time.Time {
	first := path[0].NotAfter
	for _, certificate := range path[1:] {
		if certificate.NotAfter.Before(first) {
			first = certificate.NotAfter
		}
	}
	return first
}

// closeOutdated closes the dialed connections that were opened with a certificate that is about to expire and has been
// renewed. Their owners reconnect with the new one. A connection stays if the server's certificate would now be refused.
func (s *Store) closeOutdated() {
	current := s.current.Load()
	for _, c := range s.openConns() {
		if c.own == nil || c.own.Equal(current.pair.Leaf) || time.Until(c.own.NotAfter) > reconnectBefore {
			continue
		}
		if _, err := current.verify(c.chain, c.usage); err == nil {
			_ = c.Close() // the owner sees the error of its next read
		}
	}
}
