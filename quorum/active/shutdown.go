package active

// Shutdown ends the Core: it answers everybody who waits. Nothing but Settle comes out of it.
func (c *Core) Shutdown() []Effect {
	c.effects = nil
	c.leading = false
	c.refuseQueued("this node is stopping")
	if c.claim != nil {
		c.failClaim("this node is stopping")
	}
	if c.tip != nil {
		c.discardTip(c.tip)
	}
	for _, f := range c.inDoubt {
		c.respondUnknown(f, "this node stopped before it was known")
	}
	c.claim, c.tip, c.inDoubt, c.phase = nil, nil, nil, Idle
	return c.effects
}
