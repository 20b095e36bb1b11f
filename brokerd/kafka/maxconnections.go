package kafka

import "fmt"

// protectedConnectionsMin is the minimum number of connections guaranteed to Config.ProtectedListener. Each
// following broker needs one. Kafka exempts the listener completely, but clients may be able to reach it too (I20).
const protectedConnectionsMin = 64

// addConn registers c. It fails during shutdown or at a connection limit.
func (s *Server) addConn(c *conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	reserved := s.limits.ConnectionsReserved
	protected := c.listener == s.config.ProtectedListener
	exempt := protected && s.protected < max(protectedConnectionsMin, s.limits.ConnectionsMax/16)
	switch {
	case s.draining.Err() != nil:
		return ErrServerClosed
	case !exempt && len(s.conns) >= s.limits.ConnectionsMax:
		return fmt.Errorf("reached max.connections (%d)", s.limits.ConnectionsMax)
	case !exempt && len(s.conns) >= s.limits.ConnectionsMax-reserved && s.byAddress[c.address] > reserved:
		return fmt.Errorf("nearly reached max.connections (%d), and this address already has %d", s.limits.ConnectionsMax, s.byAddress[c.address])
	case c.address.IsValid() && s.byAddress[c.address] >= s.limits.ConnectionsPerAddressMax:
		return fmt.Errorf("reached max.connections.per.ip (%d)", s.byAddress[c.address])
	}
	s.conns[c] = struct{}{}
	s.byAddress[c.address]++
	if protected {
		s.protected++
	}
	s.running.Add(1)
	return nil
}

// removeConn undoes addConn.
func (s *Server) removeConn(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	if c.listener == s.config.ProtectedListener {
		s.protected--
	}
	if s.byAddress[c.address]--; s.byAddress[c.address] == 0 {
		delete(s.byAddress, c.address)
	}
	s.running.Done()
}
