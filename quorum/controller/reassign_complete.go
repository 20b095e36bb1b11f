package controller

import "slices"

// maybeCompleteReassignment finishes a running reassignment once every added replica is in the target ISR, like Kafka's
// PartitionReassignmentReplicas.
//
// If the replication factor shrinks, all remaining replicas must be in the ISR. For example, [1 2 3] -> [1 2] with ISR
// [1 3] waits for broker 2. Finishing earlier would leave a single copy of the newest records.
//
// The remaining ISR must also have min.insync.replicas members. For example, [1 2 3] -> [1 2 4] with ISR [3 4] waits
// for broker 1 or 2. Otherwise a power failure of broker 4 alone would lose acknowledged records.
//
// A partition that awaits inventories has an empty ISR, so it never completes here. rejoin relies on that to keep its
// extra replicas until the election.
func (c *change) maybeCompleteReassignment() {
	if len(c.adding) == 0 && len(c.removing) == 0 {
		return
	}
	isr, replicas := without(c.isr, c.removing...), without(c.replicas, c.removing...)
	required := c.adding
	if len(c.adding) < len(c.removing) {
		required = replicas
	}
	if len(isr) < min(c.minISR, len(replicas)) {
		return
	}
	if len(isr) == 0 || !containsAll(isr, required) {
		return
	}
	c.isr, c.replicas, c.adding, c.removing = isr, replicas, nil, nil
}

func containsAll(list, wanted []int32) bool {
	return !slices.ContainsFunc(wanted, func(id int32) bool { return !slices.Contains(list, id) })
}
