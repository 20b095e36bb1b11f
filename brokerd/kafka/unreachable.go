package kafka

import (
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// unreachableAfter is the time a client gets to use a topic after it has looked the topic up.
	unreachableAfter = 10 * time.Second
	// unreachableHostsMax limits the number of client hosts that are remembered.
	unreachableHostsMax = 256
)

// unreachableHint detects the most common mistake with containers: the broker advertises localhost to a client on
// another host. That client gets its metadata, connects to itself, and never returns.
//
// The client's address alone proves nothing, because clients behind a published port also arrive from another address
// and do reach localhost. So the hint is logged only for a host that sends no other request, and only once.
type unreachableHint struct {
	// mu guards the following.
	mu sync.Mutex
	// reached has an entry for each host seen. It is false while the host has sent only Metadata requests.
	reached map[netip.Addr]bool
	logged  bool
}

// observe records a request and reports whether the host is new.
func (h *unreachableHint) observe(host netip.Addr, reached bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	before, known := h.reached[host]
	if !known && len(h.reached) >= unreachableHostsMax {
		return false
	}
	if h.reached == nil {
		h.reached = make(map[netip.Addr]bool)
	}
	h.reached[host] = before || reached
	return !known
}

// shouldLog returns true at most once, and only for a host that has not returned.
func (h *unreachableHint) shouldLog(host netip.Addr) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.logged || h.reached[host] {
		return false
	}
	h.logged = true
	return true
}

// checkReachable passes a request to the server's [unreachableHint].
func (c *conn) checkReachable(request kmsg.Request) {
	if c.reached || !c.address.IsValid() || c.address.IsLoopback() {
		return
	}
	s := c.server
	switch request := request.(type) {
	case *kmsg.ApiVersionsRequest, *kmsg.SASLHandshakeRequest, *kmsg.SASLAuthenticateRequest,
		*kmsg.FindCoordinatorRequest, *kmsg.InitProducerIDRequest:
		// Clients also send these to the bootstrap address.
	case *kmsg.MetadataRequest:
		advertised, isLoopback := s.advertisedLoopback(c.listener)
		if len(request.Topics) == 0 || !isLoopback || !s.unreachable.observe(c.address, false) {
			return
		}
		time.AfterFunc(unreachableAfter, func() {
			if s.draining.Err() == nil && s.unreachable.shouldLog(c.address) {
				s.logger.Warn("a client may be unable to reach the advertised address", "client", c.address, "address", advertised,
					"fix", "set advertised.listeners (KAFKA_ADVERTISED_LISTENERS) to the host and port that the client connects to")
			}
		})
	default:
		c.reached = true
		s.unreachable.observe(c.address, true)
	}
}

// advertisedLoopback returns this broker's advertised address for a listener, and whether it is a loopback address.
func (s *Server) advertisedLoopback(listener string) (string, bool) {
	self, ok := s.config.Image().Broker(s.config.NodeID)
	if !ok {
		return "", false
	}
	l, ok := self.Listener(listener)
	return l.Address(), ok && (l.Host == "localhost" || net.ParseIP(l.Host).IsLoopback())
}
