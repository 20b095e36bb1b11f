package replica

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/internal/invariants"
)

// errNotFollowing is returned when the role changed while a fetch was in flight. The response is discarded.
var errNotFollowing = errors.New("no longer a follower in the fetch's leader epoch")

// errNotFlushed is returned when a follower of a durable partition must wait for its disk before it fetches.
var errNotFlushed = errors.New("the end of the log is not flushed yet")

// position returns the next fetch position, if this replica is still a follower in leaderEpoch.
//
// A fetch acknowledges all records below its offset. So in a durable partition, position returns errNotFlushed until
// they are on disk (I17). That includes the first fetch after a restart, when they may be only in the page cache.
func (p *Partition) position(leaderEpoch int32) (FetchPartition, error) {
	if err := p.checkFollower(leaderEpoch); err != nil {
		return FetchPartition{}, err
	}
	f := FetchPartition{
		ID: p.id, Offset: p.log.EndOffset(), LogStartOffset: p.log.StartOffset(), MaxBytes: fetchPartitionBytesMax,
		CurrentLeaderEpoch: leaderEpoch, LastFetchedEpoch: lastRecordEpoch(p.log), condition: p.spaceCondition(),
	}
	if p.damaged() != nil {
		f.condition = max(f.condition, conditionDamaged)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.Offset > p.countedEnd() {
		return FetchPartition{}, errNotFlushed
	}
	return f, nil
}

// recheckPosition reports a change that no fetch has caused. Call it whenever the result of position or
// throttles.laneOf may have changed, because a fetcher never visits an idle partition by itself. It does not need mu.
func (p *Partition) recheckPosition() {
	if p.positionChanged != nil {
		p.positionChanged(p.id)
	}
}

// lastRecordEpoch returns the leader epoch of the last record, or noEpoch if the log is empty.
//
// This may differ from the latest epoch in the log's history. For example, a broker leads in epoch 5 but appends
// nothing. If it then fetched with epoch 5, the next leader would report a divergence that no truncation can resolve.
func lastRecordEpoch(log *partlog.Log) int32 {
	end := log.EndOffset()
	latest, ok := log.LatestEpoch()
	if !ok || log.StartOffset() == end {
		return noEpoch
	}
	if before, start := log.EndOffsetForEpoch(latest - 1); start >= end {
		return before
	}
	return latest
}

// checkFollower returns an error unless this replica is a follower in leaderEpoch.
func (p *Partition) checkFollower(leaderEpoch int32) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.failed != nil:
		return p.failed
	case p.follower == nil || p.leaderEpoch != leaderEpoch:
		return errNotFollowing
	default:
		return nil
	}
}

// fetchedData is the leader's response for one partition.
type fetchedData struct {
	leaderEpoch    int32 // the epoch in which the fetch was sent
	records        []byte
	high, logStart int64 // -1 if the response does not include them
	diverging      *EpochEnd
	outOfRange     bool
	// stable and responded are those of confirmation.
	stable    int64
	responded *atomic.Pointer[time.Time]
}

// applyFetch truncates the log or appends records, as the response demands (I14). It holds roleLock, so that a late
// response cannot change the log after this broker has become the leader.
func (p *Partition) applyFetch(c fetchedData) (truncation, error) {
	kept, err := p.keepTail(c)
	if err != nil {
		return truncation{}, err
	}
	<-p.roleLock
	defer func() { p.roleLock <- struct{}{} }()
	if err := p.checkFollower(c.leaderEpoch); err != nil {
		return truncation{}, err
	}
	t, err := p.updateLog(c)
	if t.kept = kept; err == nil && t.to < t.from {
		err = p.forgetTruncatedDamage()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case errors.Is(err, ErrStorage):
		p.fail(err)
	case c.diverging != nil || c.outOfRange:
		p.confirm(confirmation{})
	case err == nil || errors.Is(err, ErrNoSpace):
		p.confirm(confirmation{high: c.high, stable: c.stable, responded: c.responded})
	}
	p.scheduleFlush()
	return t, err
}

// updateLog does the work of applyFetch. It appends before it updates the high watermark, which must not pass the local
// log end offset (I16).
//
// The start offset moves last, and at most to the local high watermark, for the same reason. Both move even if
// the records did not fit, because a full follower needs them to delete records.
func (p *Partition) updateLog(c fetchedData) (truncation, error) {
	p.mu.Lock()
	high := p.highWatermark()
	p.lostTo, p.missedJournal = 0, false // another replica leads
	p.mu.Unlock()
	switch {
	case c.diverging != nil:
		return p.truncate(*c.diverging, high)
	case c.outOfRange:
		return p.handleOutOfRange(c, high)
	}
	if len(c.records) > 0 {
		if base, ok := p.startsInsideBatch(c); ok {
			if err := p.restartAt(base); err != nil {
				return truncation{}, err
			}
		}
	}
	full := p.copyRecords(c.records, c.leaderEpoch)
	if full != nil && !errors.Is(full, ErrNoSpace) {
		return truncation{}, p.followerLogError(full)
	}
	p.mu.Lock()
	if p.follower == nil { // the log failed meanwhile
		p.mu.Unlock()
		return truncation{}, errNotFollowing
	}
	p.follower.updateHigh(c.high, p.log.EndOffset())
	if invariants.Enabled {
		p.assertOffsets()
	}
	high = p.follower.high
	p.mu.Unlock()
	p.log.ForgetReplicated(high)
	return truncation{}, errors.Join(p.followStart(min(c.logStart, high)), full)
}

// startsInsideBatch returns the base offset of the first fetched batch, if the log must restart there because it ends
// inside that batch. A log start offset can be any offset, but a batch is copied whole.
//
// For example, DeleteRecords has moved the leader's start to 15, inside the batch from 10 to 19. A new follower
// restarts its log at 15 and receives that batch.
// It restarts again at 10, appends the batch, and then moves its start to 15.
//
// The restart removes only records that the leader has deleted.
func (p *Partition) startsInsideBatch(c fetchedData) (base int64, ok bool) {
	end := p.log.EndOffset()
	if end > c.logStart && end > p.log.StartOffset() {
		return 0, false
	}
	h, err := recordbatch.Parse(c.records) // the append reports an invalid batch
	return h.BaseOffset, err == nil && h.BaseOffset >= 0 && h.BaseOffset < end && end <= h.LastOffset()
}

// handleOutOfRange restarts the log at the leader's start offset. That is necessary when the leader has deleted the
// records that this follower needs next.
//
// A follower that is ahead of the leader gets a diverging epoch instead, unless its log is empty and so has no epoch to
// compare. Such a log restarts too.
func (p *Partition) handleOutOfRange(c fetchedData, high int64) (truncation, error) {
	end := p.log.EndOffset()
	if c.logStart <= end && p.log.StartOffset() < end {
		return truncation{}, fmt.Errorf("%s: the leader's log starts at %d, the local log ends at %d: %w",
			p.name(), c.logStart, end, ErrOffsetOutOfRange)
	}
	return truncation{from: end, to: c.logStart, high: high}, p.restartAt(c.logStart)
}

// followStart advances the log start offset to start. It writes to disk, so the caller must hold roleLock and not mu.
func (p *Partition) followStart(start int64) error {
	from := p.log.StartOffset()
	if start <= from {
		return nil
	}
	if err := p.log.SetStartOffset(start); err != nil {
		return p.followerLogError(err)
	}
	p.logDeleted(from, start, "the leader has deleted them")
	return nil
}

func (p *Partition) followerLogError(err error) error {
	if errors.Is(err, partlog.ErrStorage) {
		return fmt.Errorf("replicate %s: %w: %w", p.name(), ErrStorage, err)
	}
	return fmt.Errorf("replicate %s: %w", p.name(), err)
}
