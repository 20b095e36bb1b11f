package replica

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/invariants"
)

// noLeader is the leader id of a partition without a leader.
const noLeader int32 = -1

// Partition is one local replica: a log, and this broker's role as its leader or follower. It adds locking, I/O and
// waiting to the pure state machines in role.go.
//
// Every role change passes through a state without a role:
//
//	         new leader epoch, failure           new leader epoch, failure
//	leader --------------------------> no role <-------------------------- follower
//	       <--------------------------         -------------------------->
//	               becomeLeader                       becomeFollower
//
// That also holds for a leader that is elected again. It forgets the followers' positions, which are valid for one
// leader epoch only.
type Partition struct {
	id    fsm.PartitionID
	topic string
	log   *partlog.Log
	// dir is the log's directory. It is nil under a PartitionDriver.
	dir *directory
	*host

	// roleLock serializes role changes, a follower's writes and DeleteRecords. Receive from it to lock, and send to
	// unlock. Unlike mu, it may be held during an fsync, and it is acquired before mu. The leader's appends need only
	// mu.
	roleLock chan struct{}

	// leaderHigh is the high watermark in the latest fetch response, or -1. failure is a copy of failed. The health
	// report reads them, and must not wait for mu.
	leaderHigh atomic.Int64
	failure    atomic.Pointer[error]
	// damage is for damaged, and watched for watchRegion.
	// savedDamage is the last damage of saveDamage; roleLock guards it.
	damage      atomic.Pointer[partlog.Damage]
	savedDamage *partlog.Damage
	watched     atomic.Pointer[sentRegion]
	// cutRecorded is for cutPending.
	cutRecorded atomic.Bool

	mu sync.Mutex
	// mu guards the following. At most one of leader and follower is set. Both are nil during a role change, after a
	// failure and after close.
	leader         *leader
	follower       *follower
	leaderID       int32
	leaderEpoch    int32
	partitionEpoch int32
	// handedOver is true if this broker was the leader before leaderID.
	handedOver bool
	// high is the high watermark while the replica has no role. Invariant (I16): start <= high <= end.
	high int64
	// settings is shared between partitions, and never changes.
	settings *topicconfig.Settings
	waiters  waitList
	flushing flushState
	// lostTo is the checkpointed high watermark if the log was shorter when it was opened; see strayKeeper.noteLoss.
	lostTo int64
	// missedJournal is true if the log may lack records that only its journal had, until it leads or copies from a leader.
	missedJournal bool
	// uncleanable is true if compaction found corrupt data. The cleaner skips the log until the broker restarts.
	uncleanable bool
	// listed is true while the partition is in transacting.
	listed bool
	// failed is the error for requests after the log failed, the role was rejected or the partition was closed.
	failed error
}

// newPartition wraps an open log. It clamps the checkpointed high watermark to the log's range, because a crash may
// have shortened the log.
func newPartition(id fsm.PartitionID, topic string, log *partlog.Log, high int64) *Partition {
	p := &Partition{
		id: id, topic: topic, log: log, high: min(max(high, log.StartOffset()), log.EndOffset()),
		roleLock: make(chan struct{}, 1),
		leaderID: noLeader, leaderEpoch: noEpoch, partitionEpoch: noEpoch, settings: new(topicconfig.Settings),
		host: &host{requestFlush: func(*Partition) {}, flushLog: (*partlog.Log).Flush},
	}
	p.leaderHigh.Store(-1)
	p.flushing.complete, p.missedJournal = log.Complete(), log.Recovered().JournalMissing
	if high > log.EndOffset() {
		p.lostTo = high
	}
	log.ForgetReplicated(p.high)
	p.roleLock <- struct{}{}
	return p
}

// registration is a partition's metadata, with the topic's configs and this broker's id.
type registration struct {
	fsm.Partition
	settings *topicconfig.Settings
	self     int32
}

func (r registration) committed() committed {
	return committed{replicas: r.Replicas, adding: r.Adding, isr: r.ISR, directories: r.Directories, partitionEpoch: r.PartitionEpoch}
}

func (r registration) inISR() bool { return slices.Contains(r.ISR, r.self) }

// stale reports whether r is older than the partition's state (I19). That happens when the response to an ISR proposal
// arrives before the metadata. mu must be held.
func (p *Partition) stale(r registration) bool {
	return r.LeaderEpoch < p.leaderEpoch || r.PartitionEpoch < p.partitionEpoch
}

// becomeLeader makes this replica the leader, or updates the ISR if the leader epoch is unchanged. The disk work runs
// without mu, while the replica has no role and rejects requests.
//
// It returns ErrLeaderEpochNotAbove if the log already contains this or a later epoch (I14). The partition then stays
// unavailable until the next leader epoch.
//
// A new leader keeps its whole log, including the records above its high watermark. The previous leader may have
// acknowledged them; see leader.advance.
//
// The directory is checked a second time under mu. If it failed during the disk work, takeOffline may already have
// visited this partition, and nothing would stop the new role.
func (p *Partition) becomeLeader(r registration) error {
	<-p.roleLock
	defer func() { p.roleLock <- struct{}{} }()
	tookOver, continues := p.takeOverOffset(r.LeaderEpoch)
	if !p.maybeStartEpoch(r) {
		p.updateRegistration(r)
		return nil
	}
	if err := p.dir.err(); err != nil {
		return p.rejectRole(err)
	}
	if latest, ok := p.log.LatestEpoch(); ok && r.LeaderEpoch <= latest {
		return p.rejectRole(fmt.Errorf("cannot lead %s in epoch %d, because its log has epoch %d: %w",
			p.name(), r.LeaderEpoch, latest, ErrLeaderEpochNotAbove))
	}
	end := p.log.EndOffset()
	if err := p.log.AssignEpoch(r.LeaderEpoch, end); err != nil {
		return p.rejectRole(fmt.Errorf("lead %s: %w: %w", p.name(), ErrStorage, err))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.dir.err(); err != nil {
		p.fail(err)
		return fmt.Errorf("lead %s: %w", p.name(), err)
	}
	p.failed = nil
	p.failure.Store(nil)
	p.leader = newLeader(r.self, r.LeaderEpoch, r.committed(), end, p.high, p.view().now)
	if continues {
		p.leader.tookOver = tookOver
	}
	if open, _ := p.log.OpenTransactions(); open > 0 {
		p.listTransacting()
	}
	p.scheduleFlush()
	p.advance()
	p.waiters.wakeAll()
	return nil
}

// becomeFollower makes this replica a follower of r.Leader, which may be -1. It reports whether a new leader epoch
// began, in which case the caller must restart fetching. It does not truncate: the response to the first fetch shows
// whether the logs diverge.
func (p *Partition) becomeFollower(r registration) (newEpoch bool, err error) {
	<-p.roleLock
	defer func() { p.roleLock <- struct{}{} }()
	if !p.maybeStartEpoch(r) {
		p.updateRegistration(r)
		return false, nil
	}
	if err := p.dir.err(); err != nil {
		return false, p.rejectRole(err)
	}
	if latest, ok := p.log.LatestEpoch(); ok && r.LeaderEpoch < latest {
		return false, p.rejectRole(fmt.Errorf("cannot follow %s in epoch %d, because its log has epoch %d: %w",
			p.name(), r.LeaderEpoch, latest, ErrLeaderEpochNotAbove))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.dir.err(); err != nil {
		p.fail(err)
		return false, fmt.Errorf("follow %s: %w", p.name(), err)
	}
	p.failed = nil
	p.failure.Store(nil)
	p.follower = &follower{leaderID: r.Leader, leaderEpoch: r.LeaderEpoch, high: p.high, inISR: r.inISR(), uncleanEpoch: r.UncleanEpoch}
	p.scheduleFlush()
	p.waiters.wakeAll()
	return true, nil
}

// maybeStartEpoch stops the current role if r has a new leader epoch, and reports whether it did. Appends fail until
// the caller sets the next role. The role never changes within a leader epoch.
func (p *Partition) maybeStartEpoch(r registration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stale(r) || r.LeaderEpoch == p.leaderEpoch {
		return false
	}
	p.stopRole()
	if r.Leader != p.leaderID {
		p.handedOver = p.leaderID == r.self
	}
	p.leaderID, p.leaderEpoch, p.partitionEpoch = r.Leader, r.LeaderEpoch, r.PartitionEpoch
	p.setFlushRules(r)
	p.waiters.wakeAll()
	return true
}

// resetEpochs stops the role and clears the epochs, but keeps the log. It runs after a restore, so that the restored
// metadata is not ignored as stale.
func (p *Partition) resetEpochs() {
	<-p.roleLock
	defer func() { p.roleLock <- struct{}{} }()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopRole()
	p.leaderID, p.leaderEpoch, p.partitionEpoch = noLeader, noEpoch, noEpoch
	p.waiters.wakeAll()
}

// stopRole ends the role and keeps its high watermark. mu must be held.
func (p *Partition) stopRole() {
	p.high = p.highWatermark()
	p.leader, p.follower = nil, nil
	p.unlistTransacting()
}

// updateRegistration applies a change within the same leader epoch, such as a new ISR. A smaller ISR may let the high
// watermark advance.
//
// Only a higher partition epoch replaces the ISR. With an equal one, the controller's response has already delivered
// this change. The leader may have sent its next proposal since, and must not forget it (I15).
func (p *Partition) updateRegistration(r registration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stale(r) {
		return
	}
	newer := r.PartitionEpoch > p.partitionEpoch
	p.partitionEpoch = r.PartitionEpoch
	p.setFlushRules(r)
	if p.follower != nil && p.follower.inISR != r.inISR() {
		p.follower.inISR = r.inISR()
		p.waiters.wakeAll()
	}
	if p.leader == nil {
		return
	}
	if newer {
		p.leader.commit(r.committed(), p.view().now)
		p.waiters.wake(followersChanged)
	} else {
		p.leader.adding = slices.Clone(r.committed().adding) // see proposalAccepted
	}
	p.advance()
}

// rejectRole leaves the partition without a role, and returns err.
func (p *Partition) rejectRole(err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fail(err)
	return err
}

// fail stops the role, at least until the next leader epoch, and wakes all waiting requests. A storage error also takes
// the directory offline. mu must be held.
func (p *Partition) fail(err error) {
	if errors.Is(err, ErrStorage) {
		p.dir.fail(err)
	}
	p.recheckPosition()
	p.stopRole()
	p.failed = err
	p.failure.Store(&err)
	p.flushing.stopTimer()
	p.waiters.wakeAll()
}

// close stops the role and closes the log. It writes nothing if the directory is offline. Later requests get
// ErrUnknownPartition.
func (p *Partition) close() error {
	<-p.roleLock
	defer func() { p.roleLock <- struct{}{} }()
	p.mu.Lock()
	p.fail(fmt.Errorf("%s was closed: %w", p.name(), ErrUnknownPartition))
	p.mu.Unlock()
	if p.dir.err() != nil {
		return p.log.Abandon()
	}
	if err := p.log.Close(); err != nil {
		return fmt.Errorf("close log of %s: %w", p.name(), err)
	}
	return nil
}

// advance raises the high watermark if possible, and wakes the requests that wait for it. mu must be held, and this
// broker must be the leader.
func (p *Partition) advance() {
	if invariants.Enabled {
		defer p.assertLeader(p.leader.high)
	}
	p.leader.counted = p.countedEnd()
	if p.leader.advance(p.view()) {
		p.waiters.wake(highWatermarkMoved)
	}
}

// highWatermark returns the high watermark of the current or the last role. mu must be held.
func (p *Partition) highWatermark() int64 {
	switch {
	case p.leader != nil:
		return p.leader.high
	case p.follower != nil:
		return p.follower.high
	default:
		return p.high
	}
}

// checkLeader returns nil if this broker may serve a client as the leader. mu must be held.
func (p *Partition) checkLeader(currentLeaderEpoch int32) error {
	if err := p.checkRole(currentLeaderEpoch); err != nil {
		return err
	}
	return p.checkContact()
}

// checkRole returns nil if this broker leads in the caller's leader epoch. It checks the epoch first, so the error
// shows which side has outdated metadata (KIP-320). mu must be held.
func (p *Partition) checkRole(currentLeaderEpoch int32) error {
	if err := p.checkReplica(currentLeaderEpoch); err != nil || p.leader != nil {
		return err
	}
	return fmt.Errorf("%s: leader is %d: %w", p.name(), p.leaderID, ErrNotLeaderOrFollower)
}

// checkReplica returns nil if this replica is healthy and in the caller's leader epoch. mu must be held.
func (p *Partition) checkReplica(currentLeaderEpoch int32) error {
	switch {
	case currentLeaderEpoch != noEpoch && currentLeaderEpoch < p.leaderEpoch:
		return fmt.Errorf("%s: requested leader epoch %d, current %d: %w",
			p.name(), currentLeaderEpoch, p.leaderEpoch, ErrFencedLeaderEpoch)
	case currentLeaderEpoch != noEpoch && currentLeaderEpoch > p.leaderEpoch:
		return fmt.Errorf("%s: requested leader epoch %d, current %d: %w",
			p.name(), currentLeaderEpoch, p.leaderEpoch, ErrUnknownLeaderEpoch)
	case p.failed != nil && !errors.Is(p.failed, ErrLeaderEpochNotAbove):
		return p.failed
	}
	return nil
}

// recheckHighWatermark recomputes the high watermark and wakes waiting DeleteRecords requests. It runs when the active
// brokers or min.insync.replicas have changed.
func (p *Partition) recheckHighWatermark() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leader != nil {
		p.waiters.wake(followersChanged)
		p.advance()
	}
}

// configure applies new topic configs.
func (p *Partition) configure(s *topicconfig.Settings) {
	p.log.SetSegmentBytes(p.dir.segmentBytes(s.SegmentBytes))
	p.log.SetSegmentAge(segmentAge(s))
	p.mu.Lock()
	p.setSettings(s)
	p.mu.Unlock()
	p.recheckHighWatermark()
}

// setSettings stores the topic's configs. If the partition has become durable, it flushes the existing records; if it
// no longer is, requests stop waiting for that. mu must be held.
func (p *Partition) setSettings(s *topicconfig.Settings) {
	if s.FlushInterval != p.settings.FlushInterval {
		p.flushing.stopTimer()
	}
	p.settings = s
	p.recheckPosition()
	p.scheduleFlush()
	p.waiters.wake(logFlushed)
}

// shrink returns a proposal that removes lagging followers or offers the leadership. It also ends the high watermark's
// wait for a lagging follower outside the ISR, because the other followers may be idle.
func (p *Partition) shrink() (isrProposal, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leader == nil {
		return isrProposal{}, false
	}
	p.advance()
	v := p.view()
	if p.leader.mayOffer(v) {
		p.recordIdleFetches()
	}
	return p.leader.checkFollowers(v)
}

// proposalPending reports whether the partition is still waiting for the result of proposal.
func (p *Partition) proposalPending(proposal isrProposal) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leader != nil && p.leader.isPending(proposal)
}

// proposalAccepted applies the ISR that the controller committed. The response and the metadata can arrive in either
// order, so an outdated response is ignored.
//
// The response does not say whether the reassignment has completed, which can raise effectiveMinISR. So an adding
// replica that has joined counts as an ordinary one until the metadata arrives.
func (p *Partition) proposalAccepted(proposal isrProposal, isr []int32, leaderEpoch, partitionEpoch int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leader == nil || leaderEpoch != p.leaderEpoch || partitionEpoch < p.partitionEpoch {
		return
	}
	if partitionEpoch == p.partitionEpoch {
		p.leader.dropProposal(proposal) // the controller made no change, or the metadata arrived first
		p.waiters.wake(followersChanged)
		return
	}
	p.partitionEpoch = partitionEpoch
	adding := slices.DeleteFunc(p.leader.adding, func(id int32) bool { return slices.Contains(isr, id) })
	p.leader.commit(committed{replicas: p.leader.replicas, adding: adding, directories: p.leader.directories, isr: isr, partitionEpoch: partitionEpoch}, p.view().now)
	p.waiters.wake(followersChanged)
	p.advance()
}

// proposalRejected discards a rejected proposal. The maximal ISR may become smaller, so the high watermark may advance.
func (p *Partition) proposalRejected(proposal isrProposal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leader != nil {
		p.leader.dropProposal(proposal)
		p.waiters.wake(followersChanged) // the follower's next fetch may propose it again
		p.advance()
	}
}

// view returns the current time and metadata. mu must be held.
func (p *Partition) view() view {
	v := p.newView(*p.settings)
	v.directoryState = p.directoryState
	return v
}

func (p *Partition) name() string { return fmt.Sprintf("%s-%d", p.topic, p.id.Partition) }
