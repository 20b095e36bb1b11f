package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

// DeleteToHighWatermark as the offset of a RecordDeletion deletes all records that consumers can read.
const DeleteToHighWatermark int64 = -1

// RecordDeletion asks to delete the records of a partition below an offset.
type RecordDeletion struct {
	ID fsm.PartitionID
	// Offset of the first record that stays, or DeleteToHighWatermark.
	Offset int64
}

// RecordsDeleted is the outcome of a RecordDeletion.
type RecordsDeleted struct {
	// LowWatermark is the smallest log start offset of the live replicas, -1 beside an error.
	LowWatermark int64
	Err          error
}

// DeleteRecords moves the start of partitions that this broker leads, and waits until every live replica has moved its own:
// otherwise the records would be back after a failover. The results are in the order of the deletions. When ctx ends first,
// the result is ErrRequestTimedOut; the start has moved here all the same. Space becomes free when whole segments are below
// the start, at the next retention check.
func (m *Manager) DeleteRecords(ctx context.Context, deletions []RecordDeletion) []RecordsDeleted {
	results := make([]RecordsDeleted, len(deletions))
	started := make([]startMoved, 0, len(deletions))
	places := make([]int, 0, len(deletions)) // of started in results
	for i, d := range deletions {
		moved, err := m.moveStart(d)
		if err != nil {
			results[i] = RecordsDeleted{LowWatermark: -1, Err: err}
			continue
		}
		started, places = append(started, moved), append(places, i)
	}
	for i, err := range await(ctx, m, started) {
		results[places[i]] = m.deleted(started[i], err)
	}
	return results
}

// moveStart moves the start of one partition on this broker.
func (m *Manager) moveStart(d RecordDeletion) (startMoved, error) {
	if img := m.image.Load(); img == nil || !img.Confirmed() || !m.cfg.Trusted() {
		return startMoved{}, ErrUnconfirmed
	}
	p, err := m.partition(d.ID)
	if err != nil {
		return startMoved{}, err
	}
	return p.deleteRecords(d.Offset)
}

// deleted is the result of a deletion that was waited for.
func (m *Manager) deleted(moved startMoved, err error) RecordsDeleted {
	if err != nil {
		return RecordsDeleted{LowWatermark: -1, Err: err}
	}
	p, err := m.partition(moved.id)
	if err != nil {
		return RecordsDeleted{LowWatermark: -1, Err: ErrNotLeaderOrFollower}
	}
	low, err := p.lowWatermark(moved.leaderEpoch)
	return RecordsDeleted{LowWatermark: low, Err: err}
}

// startMoved is a deletion that this broker has done, and the other replicas may not have yet.
type startMoved struct {
	id          fsm.PartitionID
	leaderEpoch int32
	// to is the offset that the start of every live replica must reach.
	to int64
}

func (s startMoved) partition() fsm.PartitionID { return s.id }

func (startMoved) event() event { return followersChanged }

func (s startMoved) done(p *Partition) (done bool, err error) {
	low, err := p.lowWatermark(s.leaderEpoch)
	return err != nil || low >= s.to, err
}

// deleteRecords moves the start of the log to offset as leader. It holds the turn, because it waits for the disk and the role
// must not change meanwhile: a follower may have to truncate below offset.
func (p *Partition) deleteRecords(offset int64) (startMoved, error) {
	<-p.roleLock
	defer func() { p.roleLock <- struct{}{} }()
	moved, err := p.checkDelete(offset)
	if err != nil {
		return startMoved{}, err
	}
	if err := p.log.SetStartOffset(moved.to); err != nil {
		return startMoved{}, p.deleteFailed(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiters.wake(logChanged) // followers learn the new start from the answer to their fetch
	return moved, nil
}

// checkDelete checks a deletion and returns what it has to do.
func (p *Partition) checkDelete(offset int64) (startMoved, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.checkLeader(noEpoch); err != nil {
		return startMoved{}, err
	}
	if p.settings.Compact && !p.settings.Delete {
		return startMoved{}, fmt.Errorf("delete records of %s: %w", p.name(), ErrNotDeletable)
	}
	if offset == DeleteToHighWatermark {
		offset = p.leader.high
	}
	if offset < 0 || offset > p.leader.high {
		return startMoved{}, fmt.Errorf("delete records of %s below %d, high watermark is %d: %w", p.name(), offset, p.leader.high, ErrOffsetOutOfRange)
	}
	return startMoved{id: p.id, leaderEpoch: p.leaderEpoch, to: offset}, nil
}

// deleteFailed ends the role if the log failed.
func (p *Partition) deleteFailed(err error) error {
	if errors.Is(err, partlog.ErrStorage) {
		err = fmt.Errorf("%w: %w", ErrStorage, err)
		p.mu.Lock()
		p.fail(err)
		p.mu.Unlock()
	}
	return fmt.Errorf("delete records of %s: %w", p.name(), err)
}

// lowWatermark returns the smallest log start offset of the live replicas, as the leader of a leader epoch.
func (p *Partition) lowWatermark(leaderEpoch int32) (int64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case errors.Is(p.failed, ErrStorage):
		return -1, p.failed
	case p.leader == nil || p.leaderEpoch != leaderEpoch:
		return -1, fmt.Errorf("%s: no longer leader in epoch %d: %w", p.name(), leaderEpoch, ErrNotLeaderOrFollower)
	}
	return p.leader.lowWatermark(p.log.StartOffset(), p.view()), nil
}
