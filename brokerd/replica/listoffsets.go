package replica

import (
	"fmt"

	"github.com/skiffmq/skiff/fsm"
)

// ListOffset looks up an offset by timestamp in a partition that this broker leads, or for q.Debug in any replica.
func (m *Manager) ListOffset(id fsm.PartitionID, q ListOffsetQuery) (ListOffsetResult, error) {
	p, err := m.contacts.requested(id)
	if err != nil {
		return ListOffsetResult{}, err
	}
	return p.listOffset(q)
}

// EpochEnd returns the offset at which a leader epoch ended (Kafka's OffsetForLeaderEpoch). Consumers use it to detect
// a truncated log (KIP-320).
func (m *Manager) EpochEnd(id fsm.PartitionID, currentLeaderEpoch, epoch int32) (EpochEnd, error) {
	p, err := m.contacts.requested(id)
	if err != nil {
		return EpochEnd{Epoch: noEpoch, EndOffset: -1}, err
	}
	return p.epochEnd(currentLeaderEpoch, epoch)
}

// listOffset implements ListOffset. The lookup may read from disk, so it runs without mu.
func (p *Partition) listOffset(q ListOffsetQuery) (ListOffsetResult, error) {
	limit, err := p.checkListOffset(q)
	if err != nil {
		return ListOffsetResult{}, err
	}
	switch q.Timestamp {
	case TimestampEarliest:
		start := p.log.StartOffset()
		return ListOffsetResult{Offset: start, Timestamp: -1, LeaderEpoch: p.log.EpochAt(start)}, nil
	case TimestampLatest:
		return p.offsetResult(limit), nil
	case TimestampMax:
		return p.lookupResult(limit)(p.log.MaxTimestampOffset())
	default:
		return p.lookupResult(limit)(p.log.OffsetForTimestamp(q.Timestamp))
	}
}

// checkListOffset checks the leadership and returns the high watermark, or the last stable offset for read_committed. A
// new leader's high watermark can be lower than the old leader's was. Until it has caught up, the query fails, so that
// clients never see the latest offset decrease (KIP-207).
func (p *Partition) checkListOffset(q ListOffsetQuery) (int64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if q.Debug {
		return p.log.EndOffset(), p.checkReplica(q.CurrentLeaderEpoch)
	}
	if err := p.checkLeader(q.CurrentLeaderEpoch); err != nil {
		return 0, err
	}
	if err := p.checkLogStart(); err != nil && q.Timestamp != TimestampLatest {
		return 0, err
	}
	if q.Timestamp != TimestampEarliest && p.leader.high < p.leader.tookOver {
		return 0, fmt.Errorf("%s: high watermark %d is below offset %d, at which this leader took over: %w",
			p.name(), p.leader.high, p.leader.tookOver, ErrOffsetNotAvailable)
	}
	if q.ReadCommitted {
		return p.lastStableOffset(), nil
	}
	return p.leader.high, nil
}

// takeOverOffset returns leader.tookOver if this broker leads in the epoch directly before leaderEpoch. No other leader
// can then have shown a higher high watermark. That happens when a move ends, or when a follower stops.
//
// Internal topics always start over. A coordinator loads up to the latest offset, and must not miss a record that
// commits later.
func (p *Partition) takeOverOffset(leaderEpoch int32) (offset int64, continues bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leader == nil || leaderEpoch != p.leaderEpoch+1 || fsm.IsInternalTopic(p.topic) {
		return 0, false
	}
	return p.leader.tookOver, true
}

// offsetResult builds the result for the latest offset, which has no timestamp.
func (p *Partition) offsetResult(offset int64) ListOffsetResult {
	res := ListOffsetResult{Offset: offset, Timestamp: -1, LeaderEpoch: noEpoch}
	if latest, ok := p.log.LatestEpoch(); ok {
		res.LeaderEpoch = latest
	}
	return res
}

// lookupResult returns a function that converts the result of a lookup by timestamp. Records at or above limit are
// treated as not found.
func (p *Partition) lookupResult(limit int64) func(offset, timestamp int64, epoch int32, found bool, err error) (ListOffsetResult, error) {
	return func(offset, timestamp int64, epoch int32, found bool, err error) (ListOffsetResult, error) {
		if err != nil {
			return ListOffsetResult{}, p.readFailed(p.log.StartOffset(), err)
		}
		if !found || offset >= limit {
			return ListOffsetResult{Offset: -1, Timestamp: -1, LeaderEpoch: noEpoch}, nil
		}
		return ListOffsetResult{Offset: offset, Timestamp: timestamp, LeaderEpoch: epoch}, nil
	}
}

// epochEnd implements EpochEnd.
func (p *Partition) epochEnd(currentLeaderEpoch, epoch int32) (EpochEnd, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.checkLeader(currentLeaderEpoch); err != nil {
		return EpochEnd{Epoch: noEpoch, EndOffset: -1}, err
	}
	e, end := p.log.EndOffsetForEpoch(epoch)
	return EpochEnd{Epoch: e, EndOffset: end}, nil
}
