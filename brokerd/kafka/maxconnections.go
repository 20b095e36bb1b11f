package kafka

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/skiffmq/skiff/brokerd/refusal"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// protectedConnectionsMin is the minimum number of connections guaranteed to Config.ProtectedListener. Another
// broker needs one to follow, and more for transactions.
// Kafka exempts the listener completely, but clients may be able to reach it too (I20).
const protectedConnectionsMin = 64

// effectiveLimits are the connection limits of a listener, with the dynamic configs of one image.
type effectiveLimits struct {
	Limits
	listener ListenerLimits
	image    *fsm.Image
}

// limitsOf returns the current connection limits of a listener. The caller holds s.mu.
func (s *Server) limitsOf(listener string) *effectiveLimits {
	if !s.isOpen() {
		return &effectiveLimits{Limits: s.limits, listener: s.limits.Listeners[listener]}
	}
	img := s.config.Image()
	if l := s.effective[listener]; l != nil && l.image == img {
		return l
	}
	l := &effectiveLimits{s.limits, s.limits.Listeners[listener], img}
	for name, limit := range map[string]*int{
		topicconfig.MaxConnections:            &l.ConnectionsMax,
		topicconfig.MaxConnectionsPerIP:       &l.ConnectionsPerAddressMax,
		topicconfig.MaxConnectionCreationRate: &l.ConnectionRateMax,

		topicconfig.ListenerKey(listener, topicconfig.MaxConnections):            &l.listener.ConnectionsMax,
		topicconfig.ListenerKey(listener, topicconfig.MaxConnectionCreationRate): &l.listener.ConnectionRateMax,
	} {
		if v, ok := topicconfig.Dynamic(img, s.config.NodeID, name); ok {
			*limit = int(v.Number())
		}
	}
	if l.ConnectionsMax != s.limits.ConnectionsMax {
		l.ConnectionsReserved = 0 // only the default limit has a reserve
	}
	if v, ok := topicconfig.Dynamic(img, s.config.NodeID, topicconfig.MaxConnectionsOverrides); ok {
		l.ConnectionsByAddress, _ = topicconfig.ParseOverrides(v.Value) // Dynamic returns only valid values
	}
	s.effective[listener] = l
	return l
}

// connCounts counts open connections.
type connCounts struct {
	total      int
	byAddress  map[netip.Addr]int
	byListener map[string]int
}

func newConnCounts() connCounts {
	return connCounts{byAddress: map[netip.Addr]int{}, byListener: map[string]int{}}
}

// limitError describes the connection limit that refuses a connection.
type limitError struct {
	reason string
	limit  int
}

// Error implements error.
func (e *limitError) Error() string { return fmt.Sprintf("%s (%d)", e.reason, e.limit) }

// exceeded returns the limit that c would exceed, or nil. The caller holds s.mu.
func (s *Server) exceeded(c *conn, open *connCounts) *limitError {
	limits := s.limitsOf(c.listener)
	reserved, listenerMax := limits.ConnectionsReserved, limits.listener.ConnectionsMax
	protected := c.listener == s.config.ProtectedListener
	exempt := protected && open.byListener[c.listener] < max(protectedConnectionsMin, limits.ConnectionsMax/16)
	switch {
	case !exempt && open.total >= limits.ConnectionsMax,
		!exempt && open.total >= limits.ConnectionsMax-reserved && open.byAddress[c.address] > reserved:
		return &limitError{"connection refused at max.connections", limits.ConnectionsMax}
	case listenerMax > 0 && open.byListener[c.listener] >= listenerMax:
		return &limitError{"connection refused at the listener's max.connections", listenerMax}
	case c.address.IsValid() && open.byAddress[c.address] >= limits.connectionsFrom(c.address):
		return &limitError{"connection refused at max.connections.per.ip", limits.connectionsFrom(c.address)}
	}
	return nil
}

// admit counts c in open, or returns the limit that it would exceed. The caller holds s.mu.
func (s *Server) admit(c *conn, open *connCounts) *limitError {
	if err := s.exceeded(c, open); err != nil {
		return err
	}
	open.total++
	open.byAddress[c.address]++
	open.byListener[c.listener]++
	return nil
}

// addConn registers c. It fails during shutdown or at a connection limit.
func (s *Server) addConn(c *conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining.Err() != nil {
		return ErrServerClosed
	}
	if err := s.admit(c, &s.open); err != nil {
		return err
	}
	s.conns[c] = struct{}{}
	s.running.Add(1)
	return nil
}

// removeConn undoes addConn.
func (s *Server) removeConn(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	s.open.total--
	s.open.byListener[c.listener]--
	if s.open.byAddress[c.address]--; s.open.byAddress[c.address] == 0 {
		delete(s.open.byAddress, c.address)
	}
	s.running.Done()
}

// aboveLimits returns the open connections that the current limits would have refused, each with the reason.
func (s *Server) aboveLimits() map[*conn]*limitError {
	s.mu.Lock()
	defer s.mu.Unlock()
	above, open := map[*conn]*limitError{}, newConnCounts()
	for _, c := range slices.SortedFunc(maps.Keys(s.conns), func(a, b *conn) int { return cmp.Compare(a.number, b.number) }) {
		if err := s.admit(c, &open); err != nil {
			above[c] = err
		}
	}
	return above
}

// reportRefused counts and logs a connection that is closed at a limit.
func (s *Server) reportRefused(c *conn, limit *limitError) {
	s.limited.Warn("connection refused", "client", c.peer, "reason", limit)
	s.refusals.Add(refusal.Event{
		Reason: limit.reason, Fields: []any{"limit", limit.limit, "client", c.peer, "listener", c.listener, "busiest_address", busiestAddress{s}},
		Holds: func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			now := s.exceeded(c, &s.open)
			return now != nil && now.reason == limit.reason
		},
	})
}

// busiestAddress prints the address with the most connections. It searches only then, and not for each refusal.
type busiestAddress struct{ server *Server }

// String implements fmt.Stringer.
func (b busiestAddress) String() string {
	b.server.mu.Lock()
	defer b.server.mu.Unlock()
	busiest, most := "none", 0
	for address, n := range b.server.open.byAddress {
		if n > most {
			busiest, most = address.String(), n
		}
	}
	return fmt.Sprintf("%s with %d of %d connections", busiest, most, b.server.open.total)
}

// heldConnectionsMax bounds the connections that are above their IP quota and wait to be closed (I20).
const heldConnectionsMax = 1000

// acceptLimiters returns the limiters for max.connection.creation.rate: the listener's own, and the broker's. As in
// Kafka, the broker's does not apply to a separate inter-broker listener, so clients cannot delay the connections of
// followers.
func (s *Server) acceptLimiters(listener string) (limiters []*rate.Limiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	add := func(name string, perSecond int) {
		if perSecond <= 0 {
			return
		}
		if l := s.acceptRates[name]; l == nil || l.Burst() != perSecond {
			s.acceptRates[name] = rate.NewLimiter(rate.Limit(perSecond), perSecond)
		}
		limiters = append(limiters, s.acceptRates[name])
	}
	limits := s.limitsOf(listener)
	add(listener, limits.listener.ConnectionRateMax)
	if listener != s.config.ProtectedListener {
		add("", limits.ConnectionRateMax)
	}
	return limiters
}

// accept starts serving a new connection if the connection rates allow it (KIP-612). Above max.connection.creation.rate
// it blocks, so further connections wait in the kernel's queue.
func (s *Server) accept(nc net.Conn, listener string) {
	if s.rejectAboveQuota(nc) {
		return
	}
	for _, limiter := range s.acceptLimiters(listener) {
		if wait := limiter.Reserve().Delay(); wait > 0 {
			s.throttleLog.Warn("connection delayed by max.connection.creation.rate",
				"limit", limiter.Burst(), "listener", listener, "duration", wait)
			s.pause(wait)
		}
	}
	s.start(nc, listener)
}

// rejectAboveQuota reports whether nc exceeds the connection_creation_rate of its address. If so, it closes nc after
// the throttle time. Closing it at once would only make the client reconnect faster.
func (s *Server) rejectAboveQuota(nc net.Conn) bool {
	if !s.isOpen() {
		return false
	}
	quota := s.config.Image().ConnectionQuota(addressOf(nc.RemoteAddr()))
	wait := min(s.quotas.record(quota, 1, byteThrottleMax), s.limits.QuotaWindow)
	if wait == 0 {
		return false
	}
	s.quotas.record(quota, -1, byteThrottleMax) // otherwise a client that retries quickly would never get in
	s.refusals.Add(refusal.Event{Reason: "connection refused at the quota connection_creation_rate", Fields: []any{"limit", quota.Value, "client", nc.RemoteAddr()}})
	s.countThrottle(quota, wait)
	s.closeAfter(nc, wait)
	return true
}

// closeAfter closes nc after wait or at shutdown. It closes nc at once if too many connections are waiting.
func (s *Server) closeAfter(nc net.Conn, wait time.Duration) {
	select {
	case s.held <- struct{}{}:
		go func() {
			s.pause(wait)
			_ = nc.Close() // never used
			<-s.held
		}()
	default:
		_ = nc.Close() // never used
	}
}
