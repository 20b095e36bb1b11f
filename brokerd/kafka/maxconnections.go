package kafka

import "fmt"

// addConn registers c. It fails during shutdown or at a connection limit.
func (s *Server) addConn(c *conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	reserved := s.limits.ConnectionsReserved
	switch {
	case s.draining.Err() != nil:
		return ErrServerClosed
	case len(s.conns) >= s.limits.ConnectionsMax:
		return fmt.Errorf("reached max.connections (%d)", len(s.conns))
	case len(s.conns) >= s.limits.ConnectionsMax-reserved && s.byAddress[c.address] > reserved:
		return fmt.Errorf("nearly reached max.connections (%d), and this address already has %d", s.limits.ConnectionsMax, s.byAddress[c.address])
	case c.address.IsValid() && s.byAddress[c.address] >= s.limits.ConnectionsPerAddressMax:
		return fmt.Errorf("reached max.connections.per.ip (%d)", s.byAddress[c.address])
	}
	s.conns[c] = struct{}{}
	s.byAddress[c.address]++
	s.running.Add(1)
	return nil
}

// removeConn undoes addConn.
func (s *Server) removeConn(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	if s.byAddress[c.address]--; s.byAddress[c.address] == 0 {
		delete(s.byAddress, c.address)
	}
	s.running.Done()
}
