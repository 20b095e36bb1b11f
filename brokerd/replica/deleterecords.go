package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

// DeleteToHighWatermark is a special RecordDeletion.Offset that deletes all records below the high watermark.
const DeleteToHighWatermark int64 = -1

// RecordDeletion is a request to delete a partition's records below an offset.
type RecordDeletion struct {
	ID fsm.PartitionID
	// Offset is the first offset to keep, or DeleteToHighWatermark.
	Offset int64
}

// RecordsDeleted is the outcome of a RecordDeletion.
type RecordsDeleted struct {
	// LowWatermark is the smallest log start offset of the live replicas, or -1 if Err is set.
	LowWatermark int64
	Err          error
}

// DeleteRecords advances the log start offset of partitions that this broker leads (KIP-107), and returns one result
// for each. It waits until all live replicas have done the same, because otherwise the records could reappear after a
// failover.
//
// If ctx ends first, the result is ErrRequestTimedOut, but the leader keeps the new start offset. The next retention
// check frees the segments that lie completely below it.
//
// No separate request goes to the followers. A fetch response carries the leader's start offset, the follower stores
// it, and its next fetch reports the new value.
func (m *Manager) DeleteRecords(ctx context.Context, deletions []RecordDeletion) []RecordsDeleted {
	results := make([]RecordsDeleted, len(deletions))
	started := make([]startMoved, 0, len(deletions))
	places := make([]int, 0, len(deletions)) // the index in results of each element of started
	for i, d := range deletions {
		moved, err := m.moveStart(d)
		if err != nil {
			results[i] = RecordsDeleted{LowWatermark: -1, Err: err}
			continue
		}
		started, places = append(started, moved), append(places, i)
	}
	for i, err := range await(ctx, m.partitions, started) {
		results[places[i]] = m.deleted(started[i], err)
	}
	return results
}

// moveStart advances the local log start offset of one partition.
func (m *Manager) moveStart(d RecordDeletion) (startMoved, error) {
	if img := m.images.latest.Load(); img == nil || !img.Confirmed() || !m.cfg.Trusted() {
		return startMoved{}, ErrUnconfirmed
	}
	p, err := m.contacts.requested(d.ID)
	if err != nil {
		return startMoved{}, err
	}
	return p.deleteRecords(d.Offset)
}

// deleted builds the result of a deletion after the wait for the followers.
func (m *Manager) deleted(moved startMoved, err error) RecordsDeleted {
	if err != nil {
		return RecordsDeleted{LowWatermark: -1, Err: err}
	}
	p, err := m.partitions.get(moved.id)
	if err != nil {
		return RecordsDeleted{LowWatermark: -1, Err: ErrNotLeaderOrFollower}
	}
	low, err := p.lowWatermark(moved.leaderEpoch)
	return RecordsDeleted{LowWatermark: low, Err: err}
}

// startMoved is a deletion that the leader has applied and the followers still have to confirm.
type startMoved struct {
	id          fsm.PartitionID
	leaderEpoch int32
	// to is the log start offset that every live replica must reach.
	to int64
}

func (s startMoved) partition() fsm.PartitionID { return s.id }

func (startMoved) event() event { return followersChanged }

func (s startMoved) done(p *Partition) (done bool, err error) {
	low, err := p.lowWatermark(s.leaderEpoch)
	return err != nil || low >= s.to, err
}

// deleteRecords implements a DeleteRecords request.
func (p *Partition) deleteRecords(offset int64) (startMoved, error) {
	return p.advanceStart("DeleteRecords request", func() (startMoved, error) { return p.checkDelete(offset) })
}

// advanceStart advances the log start offset as the leader, to the offset that check returns. It holds roleLock during
// the disk write, because a replica that became a follower in the meantime might have to truncate below that offset.
func (p *Partition) advanceStart(rule string, check func() (startMoved, error)) (startMoved, error) {
	<-p.roleLock
	defer func() { p.roleLock <- struct{}{} }()
	moved, err := check()
	if err != nil {
		return startMoved{}, err
	}
	from := p.log.StartOffset()
	if err := p.log.SetStartOffset(moved.to); err != nil {
		return startMoved{}, p.deleteFailed(err)
	}
	p.logDeleted(from, moved.to, rule)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.logStartAdvanced()
	return moved, nil
}

// checkDelete validates a deletion and resolves DeleteToHighWatermark.
func (p *Partition) checkDelete(offset int64) (startMoved, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.checkLeader(noEpoch); err != nil {
		return startMoved{}, err
	}
	if p.settings.Mirrored {
		return startMoved{}, fmt.Errorf("delete records of %s: %w", p.name(), ErrMirrored)
	}
	if p.settings.Compact && !p.settings.Delete {
		return startMoved{}, fmt.Errorf("delete records of %s: %w", p.name(), ErrNotDeletable)
	}
	if offset == DeleteToHighWatermark {
		offset = p.leader.high
	}
	if offset < 0 || offset > p.leader.high {
		return startMoved{}, fmt.Errorf("delete records of %s below %d, high watermark is %d: %w",
			p.name(), offset, p.leader.high, ErrOffsetOutOfRange)
	}
	return startMoved{id: p.id, leaderEpoch: p.leaderEpoch, to: offset}, nil
}

// deleteFailed wraps err. A storage error also stops the role.
func (p *Partition) deleteFailed(err error) error {
	if errors.Is(err, partlog.ErrStorage) {
		err = fmt.Errorf("%w: %w", ErrStorage, err)
		p.mu.Lock()
		p.fail(err)
		p.mu.Unlock()
	}
	return fmt.Errorf("delete records of %s: %w", p.name(), err)
}

// lowWatermark returns the smallest log start offset of the live replicas. It fails if this broker no longer leads in
// leaderEpoch.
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
