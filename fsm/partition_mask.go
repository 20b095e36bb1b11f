package fsm

import "slices"

// partitionMask are partitions of one chunk, a bit for each. Whoever walks a million partitions asks once for 64 of them.
type partitionMask uint64

var _ [64 - chunkPartitions]struct{} // there is a bit for each

// replicatedBy returns the partitions that have a replica on broker.
func (c *chunk) replicatedBy(broker int32) (at partitionMask) {
	for i := range c.slots {
		if slices.Contains(c.replicas(i), broker) {
			at |= 1 << i
		}
	}
	return at
}

// ledBy returns the partitions that broker leads, or nobody if it is NoLeader.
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
