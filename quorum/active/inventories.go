package active

import (
	"time"

	"github.com/skiffmq/skiff/quorum/controller"
)

// recovery is the Core's part in the elections from inventories.
type recovery struct {
	// inventories are written only between decisions.
	inventories *controller.Inventories
	// due tells that an election may have become possible, running that the last run is on its way.
	due, running bool
}

// begin forgets what the last controller may have known: brokers report again at a new claim.
func (r *recovery) begin(claimed int64, now time.Time) {
	r.inventories.Reset(claimed, now)
	r.due, r.running = false, false
}

// updateSoftState runs a decision's update, and schedules elections if it stored an inventory.
func (c *Core) updateSoftState(update func(*controller.SoftState), env *controller.Env) {
	before := env.Inventories.Received()
	update(&env.SoftState)
	if env.Inventories.Received() != before {
		c.recovery.due, c.unclean.due = true, true
	}
}

// electFromInventories has leaders elected of the partitions whose replicas have all reported, run after run until none is
// left. A run follows a report, and a change of the brokers, which may be up now.
func (c *Core) electFromInventories() {
	r := &c.recovery
	img := c.cfg.Image()
	if !r.due || r.running || !c.active() || img == nil {
		return
	}
	r.due = false
	if img.NumAwaiting() == 0 {
		return
	}
	r.running = true
	c.submitInternal("ElectFromInventories", withoutRequest(controller.ElectFromInventories), func(out Outcome) {
		r.running = false
		if more, ok := out.Reply.(bool); ok && more {
			r.due = true
		}
	})
}
