package kafka

import "fmt"

// protectedConnectionsMin is the minimum number of connections guaranteed to Config.ProtectedListener. Another
// broker needs one to follow, and more for transactions. Kafka exempts the listener completely, but clients may be able to reach it too (I20).
const protectedConnectionsMin = 64

// addConn registers c. It fails during shutdown or at a connection limit.
func (s *Server) addConn(c *conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	reserved := s.limits.ConnectionsReserved
	protected := c.listener == s.config.ProtectedListener
	exempt := protected && s.byListener[c.listener] < max(protectedConnectionsMin, s.limits.ConnectionsMax/16)
	listenerMax := s.limits.Listeners[c.listener].ConnectionsMax
	switch {
	case s.draining.Err() != nil:
		return ErrServerClosed
	case !exempt && len(s.conns) >= s.limits.ConnectionsMax:
		return fmt.Errorf("reached max.connections (%d)", s.limits.ConnectionsMax)
	case !exempt && len(s.conns) >= s.limits.ConnectionsMax-reserved && s.byAddress[c.address] > reserved:
		return fmt.Errorf("nearly reached max.connections (%d), and this address already has %d", s.limits.ConnectionsMax, s.byAddress[c.address])
	case listenerMax > 0 && s.byListener[c.listener] >= listenerMax:
		return fmt.Errorf("reached max.connections of listener %s (%d)", c.listener, listenerMax)
	case c.address.IsValid() && s.byAddress[c.address] >= s.limits.connectionsFrom(c.address):
		return fmt.Errorf("reached max.connections.per.ip (%d)", s.byAddress[c.address])
	}
	s.conns[c] = struct{}{}
	s.byAddress[c.address]++
	s.byListener[c.listener]++
	s.running.Add(1)
	return nil
}

// removeConn undoes addConn.
func (s *Server) removeConn(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	s.byListener[c.listener]--
	if s.byAddress[c.address]--; s.byAddress[c.address] == 0 {
		delete(s.byAddress, c.address)
	}
	s.running.Done()
}
