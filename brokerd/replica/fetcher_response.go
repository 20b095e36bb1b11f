package replica

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// handleResponse applies a Fetch response. An error for one partition delays only that partition.
func (f *fetcher) handleResponse(resp *kmsg.FetchResponse) error {
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return err
	}
	now := time.Now()
	f.status.responded(now)
	f.responded.Store(&now)
	s := &f.session
	s.id, s.epoch = resp.SessionID, wire.NextSessionEpoch(s.epoch)
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			q := &t.Partitions[j]
			id := fsm.PartitionID{Topic: t.TopicID, Partition: q.Partition}
			item, ok := s.partitions[id]
			if !ok {
				continue
			}
			s.recheck = append(s.recheck, id)
			if q.ErrorCode != 0 {
				// The leader has dropped the partition from the session. Send its position again, even if it is unchanged.
				s.partitions[id] = fetchItem{assignment: item.assignment}
			}
			f.handlePartition(item, q)
		}
	}
	return nil
}

// handlePartition applies the response for one partition.
func (f *fetcher) handlePartition(item fetchItem, q *kmsg.FetchResponseTopicPartition) {
	c, err := parseFetchedPartition(item, q)
	var t truncation
	if err == nil {
		c.stable, c.responded = q.LastStableOffset, &f.responded
		t, err = item.p.applyFetch(c)
	} else {
		item.p.refusedByLeader(item.leaderEpoch)
	}
	switch {
	case errors.Is(err, errNotFollowing):
		return // the role changed while the fetch was in flight
	case errors.Is(err, ErrStorage):
		f.cfg.logger.Error("cannot write replicated records", "error", err)
	case err != nil:
		f.partitionFailed(item.p, err)
		item.backoff = min(max(2*item.backoff, partitionBackoffMin), partitionBackoffMax)
		item.notBefore = time.Now().Add(item.backoff)
		return
	}
	item.backoff = 0
	item.p.leaderHigh.Store(c.high)
	if len(c.records) > 0 {
		f.status.copied(item.p)
	}
	// The first transaction moves a partition to laneDurable, which would have to poll for this flush.
	if len(c.records) > 0 && (f.lane == laneDurable || f.lane == laneOrdinary && item.p.log.TransactionalEnd() > 0) {
		f.flushes = append(f.flushes, flushWait{id: item.p.id, end: item.p.log.EndOffset()})
	}
	f.cfg.counters.bytesCopied.Add(int64(len(c.records)))
	f.recordReceived(item, c)
	f.reportTruncation(item, t)
}

// parseFetchedPartition converts the response for one partition. OFFSET_OUT_OF_RANGE is not an error if it includes the
// leader's log start offset, because the follower can continue from there.
func parseFetchedPartition(item fetchItem, q *kmsg.FetchResponseTopicPartition) (fetchedData, error) {
	c := fetchedData{leaderEpoch: item.leaderEpoch, records: q.RecordBatches, high: q.HighWatermark, logStart: q.LogStartOffset}
	err := kerr.ErrorForCode(q.ErrorCode)
	switch {
	case errors.Is(err, kerr.OffsetOutOfRange) && q.LogStartOffset >= 0:
		c.outOfRange = true
	case err != nil:
		return c, fmt.Errorf("leader returned an error: %w", err)
	case q.DivergingEpoch.EndOffset >= 0:
		c.diverging = &EpochEnd{Epoch: q.DivergingEpoch.Epoch, EndOffset: q.DivergingEpoch.EndOffset}
	}
	return c, nil
}

// reportTruncation logs a truncation. It is a warning if the records may have been acknowledged (I17).
func (f *fetcher) reportTruncation(item fetchItem, t truncation) {
	if t.none() {
		return
	}
	f.cfg.counters.truncations.Add(1)
	fields := []any{"partition", item.p.name(), "leader", f.leader, "leader_epoch", item.leaderEpoch, "from", t.from, "to", t.to, "high_watermark", t.high}
	if t.kept.Path != "" {
		fields = append(fields, "first_offset", t.kept.First, "last_offset", t.kept.Last, "path", t.kept.Path)
	}
	switch {
	case t.kept.GivenUp:
		f.cfg.logger.Warn("truncated records that may have been acknowledged; print them with `skiff log dump PATH`", fields...)
		f.cfg.purgeSoon() // also lists the tail
	case t.kept.skipped != nil:
		f.cfg.logger.Warn("truncated uncommitted records without saving them", append(fields, "error", t.kept.skipped)...)
	default:
		f.cfg.logger.Info("truncated to follow the leader", fields...)
	}
}
