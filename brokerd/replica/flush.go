package replica

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// flushState decides when a partition's log is flushed (docs/internals/design/partition-log.md#fsync). Partition.mu
// guards it.
//
// A replica of a durable partition counts only with its durable offset (I17). The three syncs of an append overlap:
//
//	leader     append, fsync ................ high watermark may rise
//	follower        fetch, append, fsync ................ next fetch: the acknowledgement
//	follower        fetch, append, fsync ................ next fetch
type flushState struct {
	// onlyReplica is true if no other replica protects the records. Replicas that a reassignment is still adding do not
	// count, because they may be far behind.
	onlyReplica bool
	// queued is true from a request to the committer until the end of that flush. Invariant: it is true while a durable
	// partition that has not failed has unflushed records.
	queued bool
	// timer runs from the first unflushed append until flush.ms has passed. It then sets overdue.
	timer   *time.Timer
	overdue bool
	completeState
}

// stopTimer cancels the wait for flush.ms.
func (s *flushState) stopTimer() {
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}

// durable reports whether records count only once they are on disk. mu must be held.
//
// Any partition is durable while it has an unflushed record or marker of a transaction. A lost marker would let the
// producer's next one decide the records, and a lost record would tear a transaction that commits.
func (p *Partition) durable() bool {
	return p.settings.Durable || p.flushing.onlyReplica || p.flushing.complete || p.log.TransactionalEnd() > p.log.DurableOffset()
}

// waitsForDisk reports whether the partition is durable, or will be with its next transaction. mu must not be held.
func (p *Partition) waitsForDisk() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.durable() || p.log.TransactionalEnd() > 0
}

// countedEnd returns the highest offset that this replica may confirm. mu must be held.
func (p *Partition) countedEnd() int64 {
	if p.durable() {
		return p.log.DurableOffset()
	}
	return math.MaxInt64
}

// setFlushRules applies the configs and the replicas of r. mu must be held.
func (p *Partition) setFlushRules(r registration) {
	p.flushing.onlyReplica = len(r.Replicas)-len(r.Adding) == 1
	p.flushing.inSync, p.flushing.self, p.flushing.refused = r.Leader != noLeader && r.inISR(), r.self, false
	p.setSettings(r.settings)
}

// scheduleFlush queues a flush if one is due, and otherwise starts the wait for flush.ms. Call it whenever the log or
// the rules have changed. mu must be held.
func (p *Partition) scheduleFlush() {
	s := &p.flushing
	unflushed, limit := p.log.EndOffset()-p.log.DurableOffset(), p.settings.FlushMessages
	switch {
	case p.failed != nil:
	case unflushed > 0 && (p.durable() || s.overdue || limit > 0 && unflushed >= limit), p.completeMarkDue():
		if !s.queued {
			s.queued = true
			p.requestFlush(p)
		}
	// A PartitionDriver has no timers.
	case unflushed > 0 && s.timer == nil && p.settings.FlushInterval > 0 && p.dir != nil:
		s.timer = time.AfterFunc(p.settings.FlushInterval, p.flushOverdue)
	}
}

// flushOverdue runs when flush.ms has passed.
func (p *Partition) flushOverdue() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flushing.stopTimer()
	p.flushing.overdue = p.log.DurableOffset() < p.log.EndOffset()
	p.scheduleFlush()
}

// startFlush starts the writes of a queued flush. If that fails the log, flush reports it.
func (p *Partition) startFlush() {
	defer p.dir.pending().End(p.dir.pending().Begin())
	p.log.StartFlush()
}

// flush runs a queued flush with the log's own fsync. It also creates or removes the complete mark.
func (p *Partition) flush() {
	p.beginFlush()
	p.mu.Lock()
	complete := p.wantsCompleteMark()
	p.flushing.complete = p.flushing.complete || complete
	p.mu.Unlock()

	began := p.dir.pending().Begin()
	err, refused := p.flushLog(p.log), false
	if err == nil && complete != p.log.Complete() {
		err = p.log.SetComplete(complete)
		refused = !errors.Is(err, partlog.ErrStorage) && errors.Is(err, partlog.ErrNoSpace)
	}
	p.dir.pending().End(began)

	p.mu.Lock()
	if refused {
		p.flushing.refused, err = true, nil
	}
	if p.flushing.complete != p.log.Complete() {
		p.flushing.complete = p.log.Complete()
		p.recheckPosition()
	}
	p.mu.Unlock()
	if disk.IsOutOfFiles(err) && !errors.Is(err, partlog.ErrStorage) {
		p.dir.warnings.Warn("cannot flush a log; writes to its partition wait",
			"partition", p.name(), "error", hintFiles(err))
		time.AfterFunc(reopenInterval, func() { p.endFlush(nil) }) // that queues the flush again
		return
	}
	p.endFlush(err)
}

// beginFlush restarts the wait for flush.ms. Appends continue during the flush.
func (p *Partition) beginFlush() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flushing.stopTimer()
	p.flushing.overdue = false
}

// endFlush ends a queued flush, and queues the next one if it is due.
//
// A failed fsync takes the directory offline and is not retried. The kernel may have dropped the dirty pages, and a
// second fsync would then report success.
func (p *Partition) endFlush(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flushing.queued = false
	switch {
	case errors.Is(err, partlog.ErrClosed): // the partition has failed its waiting requests
	case err != nil:
		p.fail(fmt.Errorf("flush %s: %w: %w", p.name(), ErrStorage, err))
	default:
		p.scheduleFlush()
		p.waiters.wake(logFlushed)
		if p.leader != nil {
			p.advance()
		}
	}
}

// AwaitFlushed waits until each append to a durable partition is on this broker's disk. It returns one error for each
// append, nil for success. When ctx ends, the remaining appends get ErrRequestTimedOut.
//
// A leader change does not fail the wait. As in Kafka, acks=1 promises nothing about the next leader.
func (m *Manager) AwaitFlushed(ctx context.Context, appends []Appended) []error {
	waits := make([]flushWait, len(appends))
	for i, a := range appends {
		waits[i] = flushWait{id: a.ID, end: a.LastOffset + 1}
	}
	return m.partitions.awaitFlushes(ctx, waits)
}

// awaitFlushes waits for one log at a time, and begins with the one that was queued last. The others have usually
// finished by then, so a request for a thousand logs does not wake a thousand times.
func (s *partitionSet) awaitFlushes(ctx context.Context, waits []flushWait) []error {
	errs := make([]error, len(waits))
	for i := range slices.Backward(waits) {
		errs[i] = await(ctx, s, waits[i:i+1])[0]
	}
	return errs
}

// flushWait completes when a replica may confirm the offsets below end, or has truncated them.
type flushWait struct {
	id  fsm.PartitionID
	end int64
}

func (w flushWait) partition() fsm.PartitionID { return w.id }

func (flushWait) event() event { return logFlushed }

func (w flushWait) done(p *Partition) (done bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case errors.Is(p.failed, ErrStorage):
		return true, p.failed
	case p.failed != nil:
		return true, fmt.Errorf("%s: the replica has stopped: %w", p.name(), ErrNotLeaderOrFollower)
	case p.countedEnd() < min(w.end, p.log.EndOffset()):
		return false, nil
	case p.leader != nil:
		p.advance() // flush may not have done so yet, and the producer may read its records next
	}
	return true, nil
}
