package active

import "github.com/skiffmq/skiff/internal/invariants"

// assertStep checks the state and the effects at the end of a step.
func (c *Core) assertStep() {
	if (c.phase == Open) != (c.tip != nil) || (c.phase == Claiming) != (c.claim != nil) || c.phase != Idle && !c.leading {
		invariants.Failf(21, "phase %s with leading=%t, tip=%t, pending claim=%t",
			c.phase, c.leading, c.tip != nil, c.claim != nil)
	}
	if c.tip != nil {
		c.tip.assertInFlight(c.cfg.Depth)
	}
	for _, e := range c.effects {
		if done, ok := e.(Respond); ok && done.Outcome.MetadataOffset > 0 {
			if applied := c.cfg.Image().AppliedOffset(); done.Outcome.MetadataOffset > applied {
				invariants.Failf(4, "response at metadata offset %d, but only %d is applied", done.Outcome.MetadataOffset, applied)
			}
		}
	}
}

// assertInFlight checks that the entries in flight are within their limits and belong to the open claim.
func (t *tip) assertInFlight(depth int) {
	if len(t.inFlight) > depth || t.inFlightBytes > MaxInFlightBytes {
		invariants.Failf(20, "%d entries with %d bytes in flight, limits are %d and %d",
			len(t.inFlight), t.inFlightBytes, depth, MaxInFlightBytes)
	}
	for _, f := range t.inFlight {
		if f.claimOffset != t.claimOffset || f.epoch != t.epoch {
			invariants.Failf(21, "an entry of the claim at %d is in flight in the claim at %d", f.claimOffset, t.claimOffset)
		}
	}
}
