package replica

import (
	"fmt"

	"github.com/skiffmq/skiff/fsm"
)

// MarkOutdated makes the broker refuse the clients of all partitions with several replicas, until it has applied the given
// metadata offset. A hung disk blocks the metadata, so the broker cannot see which leaderships it has lost
// (docs/internals/design/replication.md#unwritable-disks).
func (m *Manager) MarkOutdated(until int64) { m.contacts.outdatedUntil.Store(until) }

// Outdated reports whether the broker has yet to apply the offset of MarkOutdated.
func (m *Manager) Outdated() bool { return m.contacts.outdated() }

func (c *contacts) outdated() bool {
	img := c.images.applied.Load()
	return img != nil && img.AppliedOffset() < c.outdatedUntil.Load()
}

// roleOutdated reports whether a partition may have a leader that this broker cannot see. It takes no lock, because a
// hung append holds the partition's.
func (c *contacts) roleOutdated(id fsm.PartitionID) bool {
	if !c.outdated() {
		return false
	}
	p, _ := c.images.applied.Load().Partition(id)
	return len(p.Replicas) != 1
}

// requested returns the partition that a request names.
func (c *contacts) requested(id fsm.PartitionID) (*Partition, error) {
	if c.roleOutdated(id) {
		return nil, fmt.Errorf("a disk of broker %d hangs, so it cannot follow leader changes: %w", c.self, ErrNotLeaderOrFollower)
	}
	return c.partitions.get(id)
}
