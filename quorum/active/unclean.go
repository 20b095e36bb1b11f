package active

import (
	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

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
