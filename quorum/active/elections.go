package active

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// recovery schedules elections from inventories. After a restore the ISRs in the metadata are outdated, so a partition
// has no leader until its brokers have reported how far their logs go.
type recovery struct {
	// inventories are written only between decisions.
	inventories *controller.Inventories
	// due is set when an election may have become possible. running is set until the current run completes.
	due, running bool
}

// begin discards the inventories of earlier claims. Brokers report again when they see a new claim.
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

// electFromInventories queues elections for partitions whose replicas have all reported. It is triggered by a new
// inventory or a change of the brokers, and repeats until no such partition is left.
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

// uncleanElections schedules [controller.ElectLongestLogs].
type uncleanElections struct {
	// due is set by every tick, by an inventory and by a change of unclean.leader.election.enable.
	due     bool
	running bool
}

// maybeElectLongestLogs queues a run if one is due and a partition needs it. It reports whether it did.
func (c *Core) maybeElectLongestLogs() bool {
	u := &c.unclean
	if !u.due || u.running || !c.active() {
		return false
	}
	u.due = false
	if img := c.cfg.Image(); img == nil || img.NumLeaderless() == img.NumAwaiting() {
		return false
	}
	u.running = true
	c.submitInternal("ElectLongestLogs", withoutRequest(controller.ElectLongestLogs), func(out Outcome) {
		more, _ := out.Reply.(bool)
		u.running, u.due = false, u.due || more
	})
	return true
}

// noteUnclean counts and logs the unclean elections in a batch, and schedules a run if the batch may allow more.
func (c *Core) noteUnclean(before *fsm.Image, b *metadatav1.Batch) {
	var n uint64
	for _, r := range b.GetRecords() {
		if r.GetConfig().GetKey() == topicconfig.UncleanLeaderElectionEnable {
			c.unclean.due = true
		}
		if controller.IsUncleanElection(before, r.GetPartitionChange()) {
			n++
		}
	}
	if n > 0 {
		c.counts.UncleanElections += n
		c.log(hclog.Warn, "unclean leader election, acknowledged records may be lost",
			"partitions", n, "metadata_offset", before.NextOffset(), "reason", b.GetReason().GetText())
	}
}
