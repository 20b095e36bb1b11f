package fsm

import "slices"

// partitionMask has one bit for each partition of a chunk. A scan therefore makes one indirect call per 64 partitions.
type partitionMask uint64

var _ [64 - chunkPartitions]struct{} // does not compile if a chunk has more than 64 partitions

// replicatedBy returns the partitions that have a replica on broker.
func (c *chunk) replicatedBy(broker int32) (at partitionMask) {
	for i := range c.slots {
		if slices.Contains(c.replicas(i), broker) {
			at |= 1 << i
		}
	}
	return at
}

// ledBy returns the partitions that broker leads. NoLeader selects the leaderless ones.
func (c *chunk) ledBy(broker int32) (at partitionMask) {
	for i := range c.slots {
		if c.leader(i) == broker {
			at |= 1 << i
		}
	}
	return at
}

// awaiting returns the partitions that await inventories.
func (c *chunk) awaiting() (at partitionMask) {
	for i := range c.slots {
		if c.awaits(i) {
			at |= 1 << i
		}
	}
	return at
}

// imbalanced returns the partitions that are not led by their first replica.
func (c *chunk) imbalanced() (at partitionMask) {
	for i := range c.slots {
		if p := c.indexed(i); p.leader != p.preferred() {
			at |= 1 << i
		}
	}
	return at
}
