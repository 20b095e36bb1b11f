package active

import (
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/invariants"
)

func TestAssertionsFire(t *testing.T) {
	for _, test := range []struct {
		invariant int
		corrupt   func(*Core)
	}{
		{4, func(c *Core) { c.effects = []Effect{Respond{Outcome: Outcome{MetadataOffset: 1}}} }},
		{20, func(c *Core) { c.tip.inFlight = []*proposal{{}, {}} }},
		{21, func(c *Core) { c.tip.inFlight = []*proposal{{claimOffset: 7}} }},
		{21, func(c *Core) { c.leading = false }},
	} {
		c := &Core{cfg: Config{Depth: 1, Image: func() *fsm.Image { return &fsm.Image{} }}, phase: Open, leading: true, tip: &tip{}}
		c.assertStep()
		test.corrupt(c)
		invariants.Expect(t, test.invariant, c.assertStep)
	}
}
