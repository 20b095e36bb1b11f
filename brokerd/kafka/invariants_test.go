package kafka

import (
	"net/netip"
	"testing"

	"github.com/skiffmq/skiff/internal/invariants"
)

func TestAssertionsFire(t *testing.T) {
	c := &conn{}
	c.assertInOrder(request{sequence: 1})
	invariants.Expect(t, 18, func() { c.assertInOrder(request{sequence: 3}) })

	b := newBudget(100)
	b.assertWithinLimits(netip.Prefix{})
	b.held = 101
	invariants.Expect(t, 20, func() { b.assertWithinLimits(netip.Prefix{}) })
}
