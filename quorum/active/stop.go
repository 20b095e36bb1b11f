package active

// Shutdown stops the Core and fails all pending requests. It returns only Respond effects.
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
		c.respondUnknown(f, "this node stopped while waiting for the commit")
	}
	c.claim, c.tip, c.inDoubt, c.phase = nil, nil, nil, Idle
	return c.effects
}
