package replica

import "slices"

// isrPhase is the kind of ISR proposal that is pending, if any.
type isrPhase uint8

const (
	isrCommitted     isrPhase = iota // no proposal is pending
	isrPendingExpand                 // adding one follower
	isrPendingShrink                 // removing followers
)

// isrState is the leader's view of the ISR: the committed set and at most one pending proposal. Only the controller can
// change the ISR (KIP-497). isrState is immutable; methods that change it return a new value.
//
//	                 maybeShrink                  maybeExpand
//	pending shrink <------------- committed ------------------> pending expand
//	      |                         ^   ^                             |
//	      +-------------------------+   +-----------------------------+
//	             accepted, rejected, or a newer partition epoch
//
// A second proposal would have the same partition epoch, so the controller could accept only one of the two.
type isrState struct {
	phase     isrPhase
	committed []int32 // Invariant (I8): no duplicates; the leader is a member.
	proposed  []int32 // nil if no proposal is pending
	// partitionEpoch belongs to the committed set. The controller rejects a proposal that is based on an older one.
	partitionEpoch int32
}

func committedISR(isr []int32, partitionEpoch int32) isrState {
	return isrState{phase: isrCommitted, committed: slices.Clone(isr), partitionEpoch: partitionEpoch}
}

// pending reports whether a proposal is waiting for the controller.
func (s isrState) pending() bool { return s.phase != isrCommitted }

// maximal returns the replicas that the high watermark waits for: the union of the committed and the proposed ISR
// (I15). The leader cannot know which of the two the controller has at this moment.
//
// For example, the ISR is [1 2] and the leader proposes to add 3. The controller may commit that and elect 3 before the
// response arrives. Broker 3 must therefore have every record that is acknowledged after the proposal was sent.
//
// A shrink is the reverse. Until the removal of broker 2 is committed, the controller may still elect it. So if a
// follower dies while the quorum is unavailable, acks=all writes to its partitions time out.
func (s isrState) maximal() []int32 {
	if s.phase == isrPendingExpand {
		return s.proposed
	}
	return s.committed
}

// has reports whether the committed ISR contains id.
func (s isrState) has(id int32) bool { return slices.Contains(s.committed, id) }

// expand proposes to add id at the end of the ISR.
func (s isrState) expand(id int32) isrState {
	s.phase = isrPendingExpand
	s.proposed = append(slices.Clone(s.committed), id)
	return s
}

// shrink proposes to remove the members in out.
func (s isrState) shrink(out []int32) isrState {
	s.phase = isrPendingShrink
	s.proposed = slices.DeleteFunc(slices.Clone(s.committed), func(id int32) bool { return slices.Contains(out, id) })
	return s
}

// revert discards the pending proposal.
func (s isrState) revert() isrState { return committedISR(s.committed, s.partitionEpoch) }
