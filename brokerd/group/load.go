package group

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
)

const (
	// loadBytes are read at a time, and loadBytesMax of a batch decompressed.
	loadBytes    = 1 << 20
	loadBytesMax = 128 << 20
	// loadWait is how long a look for a higher high watermark waits for news.
	loadWait = 100 * time.Millisecond
	// loadPause is the wait before another attempt.
	loadPause = time.Second
	// reloadPause leaves the metadata time to say who leads now.
	reloadPause = 100 * time.Millisecond
)

// load reads the partition, again and again until it succeeds, and returns false when the shard ends before.
func (s *shard) load() bool {
	begun := time.Now()
	for {
		s.groups = state.New(s.limits, s.budget, rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))) //nolint:gosec // member ids are no secrets
		records, err := s.read()
		if s.life.Err() != nil {
			return false
		}
		if err == nil {
			s.groups.Loaded(time.Now())
			s.logger.Info("coordinating", "records", records, "took", time.Since(begun))
			return true
		}
		s.logger.Warn("cannot load committed offsets", "error", err)
		if !s.pause(loadPause) {
			return false
		}
	}
}

// read takes in the log from its start to the high watermark.
func (s *shard) read() (records int, err error) {
	start, err := s.replicas.ListOffset(s.id, replica.ListOffsetQuery{CurrentLeaderEpoch: s.leaderEpoch, Timestamp: replica.TimestampEarliest})
	if err != nil {
		return 0, fmt.Errorf("find the start: %w", err)
	}
	offset := start.Offset
	for s.life.Err() == nil {
		end, err := s.replicas.ListOffset(s.id, replica.ListOffsetQuery{CurrentLeaderEpoch: s.leaderEpoch, Timestamp: replica.TimestampLatest})
		if err != nil && !errors.Is(err, replica.ErrOffsetNotAvailable) {
			return records, fmt.Errorf("find the end: %w", err)
		}
		if err == nil && offset >= end.Offset {
			return records, nil
		}
		res := s.replicas.Fetch(s.life, replica.FetchRequest{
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

// loadBatch takes in one record batch from an offset on, and returns the offset after it. A record that is none of Kafka's is left out:
// it must not keep all groups of the partition from their offsets.
func (s *shard) loadBatch(b []byte, from int64) (records int, next int64, err error) {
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
		if err := s.groups.Load(state.Record{Key: r.Key, Value: r.Value}); err != nil {
			s.logger.Error("a record is left out", "offset", r.Offset, "error", err)
		}
		return true
	})
	if err != nil {
		return records, from, fmt.Errorf("batch at offset %d: %w", h.BaseOffset, err)
	}
	return records, next, nil
}
