package brokerd

import (
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// catchUp measures how long this broker's replicas stay out of their ISRs. The metadata has no times.
type catchUp struct {
	// image is the metadata that behind was computed from.
	image  *fsm.Image
	behind map[fsm.PartitionID]*laggingReplica
	// progressed is when a replica that is being added last came closer to its leader.
	progressed time.Time
	// outOfSync and moveStalled are the results; see the fields of BrokerHealth.
	outOfSync, moveStalled time.Duration
}

// laggingReplica is a replica outside the ISR of a partition that has a leader.
type laggingReplica struct {
	since  time.Time
	adding bool
	// lag is the value at the previous update.
	lag int64
}

func (c *catchUp) update(img *fsm.Image, broker int32, lagOf func(fsm.PartitionID) int64, now time.Time) {
	if img != c.image {
		c.rescan(img, broker, now)
	}
	c.outOfSync = 0
	moving, closer := false, false
	for id, r := range c.behind {
		if !r.adding {
			c.outOfSync = max(c.outOfSync, now.Sub(r.since))
			continue
		}
		lag := lagOf(id)
		moving, closer = true, closer || lag < r.lag
		r.lag = lag
	}
	if !moving || closer || c.progressed.IsZero() {
		c.progressed = now
	}
	c.moveStalled = now.Sub(c.progressed)
}

func (c *catchUp) rescan(img *fsm.Image, broker int32, now time.Time) {
	before := c.behind
	c.image, c.behind = img, map[fsm.PartitionID]*laggingReplica{}
	for id := range img.PartitionsOf(broker) {
		p, _ := img.Partition(id)
		r := before[id]
		switch {
		case slices.Contains(p.ISR, broker) && r != nil && r.adding:
			c.progressed = now
		case slices.Contains(p.ISR, broker) || p.Leader == fsm.NoLeader:
		case r != nil:
			c.behind[id] = r
		default:
			c.behind[id] = &laggingReplica{since: now, adding: slices.Contains(p.Adding, broker)}
		}
	}
}
