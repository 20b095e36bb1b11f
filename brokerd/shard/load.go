package shard

import (
	"errors"
	"fmt"
	"time"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// loadBytes is the size of one read. loadBytesMax bounds a record batch after decompression.
	loadBytes    = 1 << 20
	loadBytesMax = 128 << 20
	// loadWait is how long one read waits for the high watermark to advance.
	loadWait = 100 * time.Millisecond
	// loadPause is the delay before a failed load is retried.
	loadPause = time.Second
	// reloadPause delays a reload, so that a leader change can arrive first and stop the shard.
	reloadPause = 100 * time.Millisecond
)

// load reads the partition and retries until it succeeds. It returns false if the shard is stopped first.
func (s *Shard) load() bool {
	begun := time.Now()
	for {
		s.machine = s.cfg.NewMachine()
		records, err := s.read()
		if s.life.Err() != nil {
			return false
		}
		if err == nil {
			s.machine.Loaded(time.Now())
			s.logger.Info("loaded coordinator state", "records", records, "duration", time.Since(begun))
			return true
		}
		s.logger.Warn("cannot load coordinator state", "error", err)
		if !sleep.For(s.life, loadPause) {
			return false
		}
	}
}

// read replays the log from its start offset to the high watermark.
func (s *Shard) read() (records int, err error) {
	start, err := s.cfg.Replicas.ListOffset(s.id, replica.ListOffsetQuery{CurrentLeaderEpoch: s.leaderEpoch, Timestamp: replica.TimestampEarliest})
	if err != nil {
		return 0, fmt.Errorf("get the log start offset: %w", err)
	}
	offset := start.Offset
	for s.life.Err() == nil {
		end, err := s.cfg.Replicas.ListOffset(s.id, replica.ListOffsetQuery{CurrentLeaderEpoch: s.leaderEpoch, Timestamp: replica.TimestampLatest})
		if err != nil && !errors.Is(err, replica.ErrOffsetNotAvailable) {
			return records, fmt.Errorf("get the high watermark: %w", err)
		}
		if err == nil && offset >= end.Offset {
			return records, nil
		}
		res := s.cfg.Replicas.Fetch(s.life, replica.FetchRequest{
			ReplicaID: replica.ConsumerReplicaID, ReplicaEpoch: -1, MaxWait: loadWait, MinBytes: 1, MaxBytes: loadBytes,
			Partitions: []replica.FetchPartition{{ID: s.id, Offset: offset, CurrentLeaderEpoch: s.leaderEpoch, LastFetchedEpoch: -1, MaxBytes: loadBytes}},
		})[0]
		if res.Err != nil {
			return records, fmt.Errorf("read from offset %d: %w", offset, res.Err)
		}
		for b, err := range recordbatch.Split(res.Records) {
			if err != nil {
				return records, fmt.Errorf("read from offset %d: %w", offset, err)
			}
			n, next, err := s.loadBatch(b, offset)
			if err != nil {
				return records, err
			}
			records, offset = records+n, next
		}
	}
	return records, s.life.Err()
}

// loadBatch replays the records of a batch, starting at offset from, and returns the next offset. It skips malformed
// records, because one bad record must not make the whole partition unavailable.
func (s *Shard) loadBatch(b []byte, from int64) (records int, next int64, err error) {
	h, err := recordbatch.Parse(b)
	if err != nil {
		return 0, from, fmt.Errorf("batch at offset %d: %w", from, err)
	}
	next = h.LastOffset() + 1
	if h.IsControl() {
		return 0, next, nil
	}
	err = recordbatch.Iterate(b, loadBytesMax, func(r recordbatch.Record) bool {
		if r.Offset < from {
			return true
		}
		records++
		if err := s.machine.Load(machine.Record{Key: r.Key, Value: r.Value}); err != nil {
			s.logger.Error("skipped a malformed coordinator record", "offset", r.Offset, "error", err)
		}
		return true
	})
	if err != nil {
		return records, from, fmt.Errorf("batch at offset %d: %w", h.BaseOffset, err)
	}
	return records, next, nil
}
