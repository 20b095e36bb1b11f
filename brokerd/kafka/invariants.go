package kafka

import (
	"net/netip"

	"github.com/skiffmq/skiff/internal/invariants"
)

// assertInOrder checks that req is the oldest request of the connection that has not been handled, and counts it.
func (c *conn) assertInOrder(req request) {
	c.requestsHandled++
	if req.sequence != c.requestsHandled {
		invariants.Failf(18, "responding to request %d of the connection, want %d", req.sequence, c.requestsHandled)
	}
}

// assertWithinLimits checks the bytes held in total and by one client address. b.mu must be held.
func (b *budget) assertWithinLimits(origin netip.Prefix) {
	if own := b.byOrigin[origin]; own < 0 || own > min(b.share, b.held) || b.held > b.total {
		invariants.Failf(20, "%d of %d bytes are held in total, and %d of %d by %s", b.held, b.total, own, b.share, origin)
	}
}
