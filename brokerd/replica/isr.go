package replica

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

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

// maybeExpand proposes to add an eligible follower that has caught up to the high watermark. The follower must also
// have reached the start of this leader epoch: a new leader's high watermark can be below records that the previous
// leader already acknowledged (KAFKA-7128).
//
// For example, the old leader acknowledged everything below 100, and the new one starts with high watermark 90. A
// follower at 95 has passed the high watermark, but electing it would lose five records.
//
// Unlike in Kafka, a follower that lacks records with acks=1 or acks=0 must also have been caught up a moment ago.
// Below min.insync.replicas the high watermark stops, but such writes go on. A follower that returns after an hour
// would join at once, and a preferred election would then discard that hour.
func (l *leader) maybeExpand(id int32, v view) (isrProposal, bool) {
	p, ok := l.followers[id]
	if !ok || l.isr.pending() || l.isr.has(id) {
		return isrProposal{}, false
	}
	if p.end < l.high || p.end < l.epochStart || !l.eligible(id, v) {
		return isrProposal{}, false
	}
	if p.end < l.sentAlone && v.now.Sub(p.caughtUp) > v.lag/LagChecks {
		return isrProposal{}, false
	}
	l.isr = l.isr.expand(id)
	return l.pendingProposal(), true
}

// maybeShrink proposes to remove all ISR members that have lagged for longer than replica.lag.time.max.ms.
//
// The check runs LagChecks times in that period. With the default of 30 s, a stuck follower is proposed for removal
// after 30 to 35 s.
func (l *leader) maybeShrink(v view) (isrProposal, bool) {
	if l.isr.pending() {
		return isrProposal{}, false
	}
	var out []int32
	for _, id := range l.isr.committed {
		if p, ok := l.followers[id]; ok && !p.withinLag(l.end, v) {
			out = append(out, id)
		}
	}
	if len(out) == 0 {
		return isrProposal{}, false
	}
	l.isr = l.isr.shrink(out)
	return l.pendingProposal(), true
}

// eligible reports whether a follower may join the ISR. It must be active (KIP-841), its directory must be usable, and
// it must fetch with its registered broker epoch. The last rule keeps a broker that restarted with an empty disk from
// joining with its old position.
func (l *leader) eligible(id int32, v view) bool {
	registered, active := v.member(id)
	seen := l.followers[id].brokerEpoch
	return active && (seen == noEpoch || seen == registered) && l.directoryUsable(id, v)
}

// directoryUsable reports whether a replica's directory is online and writable in the metadata. Without this check, the
// high watermark would wait the whole lag time for a follower whose disk has just failed.
//
// An unwritable replica may join if the controller would not remove it, because too few members can write. Its disk may
// have recovered already, and a full disk still holds a copy.
func (l *leader) directoryUsable(id int32, v view) bool {
	if v.directoryState == nil {
		return true
	}
	p := fsm.Partition{Replicas: l.replicas, Directories: l.directories}
	if online, writable := v.directoryState(id, p.DirectoryOf(id)); !online || writable {
		return online
	}
	writers := 0
	for _, member := range l.isr.committed {
		if _, writable := v.directoryState(member, p.DirectoryOf(member)); writable {
			writers++
		}
	}
	return writers < l.effectiveMinISR(v)
}
