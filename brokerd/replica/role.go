package replica

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// noEpoch means that a broker epoch or leader epoch is unknown, as in Kafka's protocol.
const noEpoch = -1

// view is the time and the metadata that a leader needs for one decision. Passing them in keeps the leader
// deterministic, so tests and the simulator can control both.
type view struct {
	now time.Time
	lag time.Duration // replica.lag.time.max.ms
	// minISR is min.insync.replicas as configured; see leader.effectiveMinISR.
	minISR int
	// member returns a broker's registered epoch, and whether it is active (unfenced and not shutting down).
	member func(broker int32) (brokerEpoch int64, active bool)
	// directoryState reports whether a broker's log directory is online, and writable. If it is nil, all are.
	directoryState func(broker int32, directory fsm.UUID) (online, writable bool)
}

// progress is the leader's record of one follower's fetches in the current leader epoch.
type progress struct {
	end         int64     // log end offset; -1 before the first fetch
	start       int64     // log start offset; -1 before the first fetch
	brokerEpoch int64     // broker epoch of the last fetch; noEpoch before the first
	caughtUp    time.Time // when the follower last had all of the leader's records; zero if never
	fetched     time.Time // time of the last fetch
	leaderEnd   int64     // the leader's log end offset at the last fetch
	condition   condition // what the follower reported at the last fetch
}

// recordFetch updates the progress, like Kafka's Replica.updateFetchStateOrThrow.
//
// Under steady writes, a healthy follower never reaches the current log end. For example, the log ends at 100 at one
// fetch, and at 110 when the follower returns with offset 100. The follower then counts as caught up at the time of the
// earlier fetch.
func (p *progress) recordFetch(f followerFetch, leaderEnd int64, now time.Time) {
	switch {
	case f.offset >= leaderEnd:
		p.caughtUp = later(p.caughtUp, now)
	case f.offset >= p.leaderEnd && !p.fetched.IsZero():
		p.caughtUp = later(p.caughtUp, p.fetched)
	}
	p.end, p.start, p.brokerEpoch = f.offset, f.logStart, f.brokerEpoch
	p.fetched, p.leaderEnd, p.condition = now, leaderEnd, f.condition
}

// withinLag reports whether the follower is caught up now, or was within replica.lag.time.max.ms.
//
// Lag is measured in time and not in records, so a burst of writes does not remove healthy followers. On an idle
// partition, a follower that has every record stays in sync even if it stops fetching. If its broker has died, the
// controller removes it.
func (p *progress) withinLag(leaderEnd int64, v view) bool {
	return p.end == leaderEnd || (!p.caughtUp.IsZero() && v.now.Sub(p.caughtUp) <= v.lag)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// committed is the part of a partition's metadata that the leader needs.
type committed struct {
	replicas, adding, isr []int32
	// directories is parallel to replicas, or empty if none is assigned.
	directories    []fsm.UUID
	partitionEpoch int32
}

// leader is the state of a partition's leader in one leader epoch (I14). It has no clock, lock or I/O. Partition.mu
// guards it.
type leader struct {
	self        int32
	leaderEpoch int32
	// since is when this leader epoch began.
	since time.Time
	// epochStart is the log end offset at which this leader epoch began.
	epochStart int64
	// tookOver is the offset that high must reach before clients may see it; see Partition.takeOverOffset.
	tookOver int64
	replicas []int32
	// adding lists the replicas that do not count for effectiveMinISR.
	adding []int32
	// directories is parallel to replicas, or empty if none is assigned.
	directories []fsm.UUID
	isr         isrState
	// followers has an entry for every replica except this broker.
	followers map[int32]*progress
	// end is the leader's log end offset.
	end int64
	// counted also limits the high watermark; see Partition.countedEnd.
	counted int64
	// high is the high watermark. Invariant (I12): it never decreases, and every member of the maximal ISR has reached
	// it.
	high int64
	// ackedAlone is the end of the last append with acks=1. A successor may lack those records while it is above high.
	ackedAlone int64
	// sentAlone is the same for acks=1 and acks=0. No producer repeats those records.
	sentAlone int64
	offer     offerState
	// stable is the last stable offset at the latest assertLeader. Only builds with invariant checks set it.
	stable int64
}

// newLeader starts a leader epoch at the log end offset end. The followers' offsets are unknown until they fetch. ISR
// members get the full lag time to do so before they can be removed.
func newLeader(self, leaderEpoch int32, c committed, end, high int64, now time.Time) *leader {
	l := &leader{self: self, leaderEpoch: leaderEpoch, epochStart: end, tookOver: end, end: end, counted: math.MaxInt64, high: high, followers: map[int32]*progress{}}
	l.since = now
	l.commit(c, now)
	return l
}

// commit applies committed metadata in the same leader epoch. It discards a pending proposal, which the controller can
// no longer accept because its partition epoch is outdated.
func (l *leader) commit(c committed, now time.Time) {
	wasISR := l.isr
	l.isr, l.offer.pending = committedISR(c.isr, c.partitionEpoch), false
	l.replicas, l.adding, l.directories = slices.Clone(c.replicas), slices.Clone(c.adding), slices.Clone(c.directories)
	for _, id := range l.replicas {
		if id == l.self {
			continue
		}
		p, known := l.followers[id]
		if !known {
			p = &progress{end: -1, start: -1, brokerEpoch: noEpoch, leaderEnd: -1}
			l.followers[id] = p
		}
		if l.isr.has(id) && !wasISR.has(id) {
			p.caughtUp = later(p.caughtUp, now)
		}
	}
	for id := range l.followers {
		if !slices.Contains(l.replicas, id) {
			delete(l.followers, id)
		}
	}
}

// followerFetch is the state that a follower reports in a Fetch request.
type followerFetch struct {
	broker      int32
	brokerEpoch int64 // noEpoch from a broker that is not registered
	offset      int64 // the follower's log end offset
	logStart    int64
	condition   condition
}

// recordFetch records a follower's position. It rejects brokers that are not replicas, and outdated broker epochs
// (I19). A delayed fetch from before a restart could otherwise confirm records that the restarted broker has lost
// (KIP-903). Unlike Kafka, it also rejects a fetch without a broker epoch.
func (l *leader) recordFetch(f followerFetch, v view) error {
	p, ok := l.followers[f.broker]
	if !ok {
		return fmt.Errorf("broker %d is not a replica: %w", f.broker, ErrNotLeaderOrFollower)
	}
	if f.brokerEpoch == noEpoch {
		return fmt.Errorf("broker %d fetched without a broker epoch: %w", f.broker, ErrNotLeaderOrFollower)
	}
	if p.brokerEpoch > f.brokerEpoch {
		return fmt.Errorf("broker %d fetched with stale broker epoch %d, expected at least %d: %w",
			f.broker, f.brokerEpoch, p.brokerEpoch, ErrNotLeaderOrFollower)
	}
	p.recordFetch(f, l.end, v.now)
	return nil
}

// recordIdleFetch records a fetch that did not name the partition, because the follower's position was unchanged. It
// counts only if the follower has all records.
func (l *leader) recordIdleFetch(id int32, at time.Time) {
	if p, ok := l.followers[id]; ok && p.end == l.end && at.After(p.fetched) {
		p.caughtUp, p.fetched, p.leaderEnd = later(p.caughtUp, at), at, l.end
	}
}

// inISRAt reports whether a follower is in the maximal ISR and last fetched with that broker epoch at offset.
func (l *leader) inISRAt(id int32, brokerEpoch, offset int64) bool {
	p, ok := l.followers[id]
	return ok && p.end == offset && p.brokerEpoch == brokerEpoch && slices.Contains(l.isr.maximal(), id)
}

// startOf returns the log start offset that a follower last reported, or -1.
func (l *leader) startOf(id int32) int64 {
	if p, ok := l.followers[id]; ok {
		return p.start
	}
	return -1
}

// lowWatermark returns the smallest log start offset of the live replicas, given the leader's own. Records below it
// stay deleted after any failover. An ISR member counts even while it shuts down, because it can still be elected.
func (l *leader) lowWatermark(start int64, v view) int64 {
	maximal := l.isr.maximal()
	for id, p := range l.followers {
		if p.start >= start {
			continue
		}
		if _, active := v.member(id); active || slices.Contains(maximal, id) {
			start = p.start
		}
	}
	return start
}

// isrProposal is an ISR change that the leader requests from the controller (Kafka's AlterPartition).
type isrProposal struct {
	leaderEpoch, partitionEpoch int32
	isr                         []isrMember
	// grows is true if the proposal adds a follower, and false if it removes some.
	grows bool
	// offersLeadership is true if the ISR is unchanged, and the leader asks to be replaced.
	offersLeadership bool
}

// isrMember is a broker and the broker epoch of its last fetch, or noEpoch if it has not fetched.
type isrMember struct {
	broker      int32
	brokerEpoch int64
}

// pendingProposal builds the proposal for the pending ISR.
func (l *leader) pendingProposal() isrProposal {
	proposal := isrProposal{leaderEpoch: l.leaderEpoch, partitionEpoch: l.isr.partitionEpoch, grows: l.isr.phase == isrPendingExpand}
	proposal.offersLeadership = l.offer.pending
	for _, id := range l.isr.proposed {
		m := isrMember{broker: id, brokerEpoch: noEpoch}
		if p, ok := l.followers[id]; ok {
			m.brokerEpoch = p.brokerEpoch
		}
		proposal.isr = append(proposal.isr, m)
	}
	return proposal
}

// isPending reports whether proposal is the pending one.
func (l *leader) isPending(proposal isrProposal) bool {
	return l.isr.pending() && l.isr.partitionEpoch == proposal.partitionEpoch && l.leaderEpoch == proposal.leaderEpoch
}

// dropProposal discards proposal if it is still pending.
func (l *leader) dropProposal(proposal isrProposal) {
	if l.isPending(proposal) {
		l.isr = l.isr.revert()
		l.offer.declined, l.offer.pending = l.offer.declined || l.offer.pending, false
	}
}

// follower is the state of a replica that replicates from the leader, or waits for one to be elected.
type follower struct {
	// leaderID is the broker to fetch from, or -1 if the partition has no leader.
	leaderID    int32
	leaderEpoch int32
	// high is the leader's high watermark, limited to the local log end offset. Only truncation lowers it (I12, I17).
	// It becomes the initial high watermark if this replica is elected.
	high int64
	// inISR and confirmed decide whether consumers may read here, and how far; see closest.go.
	inISR     bool
	confirmed confirmation
	// uncleanEpoch is the leader epoch of the partition's latest unclean election, or 0.
	uncleanEpoch int32
	// tailCopy is the latest copy of a tail in this leader epoch, or nil.
	tailCopy *tailCopy
}

// updateHigh applies the high watermark from a Fetch response, given the local log end offset. It reports whether the
// local high watermark advanced.
func (f *follower) updateHigh(leaderHigh, end int64) bool {
	high := min(leaderHigh, end)
	if high <= f.high {
		return false
	}
	f.high = high
	return true
}

// truncated lowers the high watermark to the new log end offset if necessary.
func (f *follower) truncated(end int64) { f.high = min(f.high, end) }
