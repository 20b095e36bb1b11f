package kafka

import (
	"net"
	"time"

	"golang.org/x/time/rate"

	"github.com/skiffmq/skiff/brokerd/refusal"
)

// heldConnectionsMax bounds the connections that are above their IP quota and wait to be closed (I20).
const heldConnectionsMax = 1000

// acceptLimiters returns the limiters for max.connection.creation.rate: the listener's own, and the broker's. As in Kafka,
// the broker's does not apply to a separate inter-broker listener, so clients cannot delay the connections of followers.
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
			s.throttleLog.Warn("connection delayed by max.connection.creation.rate", "limit", limiter.Burst(), "listener", listener, "duration", wait)
			s.pause(wait)
		}
	}
	s.start(nc, listener)
}

// rejectAboveQuota reports whether nc exceeds the connection_creation_rate of its address. If so, it closes nc after the
// throttle time. Closing it at once would only make the client reconnect faster.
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
