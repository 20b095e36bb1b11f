package shard

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// loadBytes is the size of one read. It is small, because all partitions of a broker may load at once.
	// loadBytesMax bounds a record batch after decompression.
	loadBytes    = 128 << 10
	loadBytesMax = 128 << 20
	// loadWait is how long one read waits for the high watermark to advance.
	loadWait = 100 * time.Millisecond
	// loadPause is the delay before a failed load is retried.
	loadPause = time.Second
	// reloadPause delays a reload, so that a leader change can arrive first and stop the shard.
	reloadPause = 100 * time.Millisecond
)

// load reads the partition into a new machine, and retries until it succeeds. It returns nil if the shard is stopped
// first.
func (s *Shard) load() machine.Machine {
	begun := time.Now()
	for {
		l := Loader{Machine: s.cfg.NewMachine(s.id, s.leaderEpoch), Logger: s.logger}
		err := s.read(&l)
		if err == nil && s.life.Err() == nil {
			s.logger.Info("loaded coordinator state", "records", l.records, "duration", time.Since(begun))
			return l.Machine
		}
		l.Machine.Release()
		if s.life.Err() == nil {
			s.logger.Warn("cannot load coordinator state", "error", err)
		}
		if !sleep.For(s.life, loadPause) {
			return nil
		}
	}
}

// read replays the log from its start offset to the high watermark, including open transactions. After a write with an
// unknown outcome it waits for that write, which would otherwise commit without the machine having seen it.
func (s *Shard) read(l *Loader) error {
	start, err := s.cfg.Replicas.ListOffset(s.id,
		replica.ListOffsetQuery{CurrentLeaderEpoch: s.leaderEpoch, Timestamp: replica.TimestampEarliest})
	if err != nil {
		return fmt.Errorf("get the log start offset: %w", err)
	}
	l.Next = start.Offset
	for s.life.Err() == nil {
		end, err := s.cfg.Replicas.ListOffset(s.id,
			replica.ListOffsetQuery{CurrentLeaderEpoch: s.leaderEpoch, Timestamp: replica.TimestampLatest})
		if err != nil && !errors.Is(err, replica.ErrOffsetNotAvailable) {
			return fmt.Errorf("get the high watermark: %w", err)
		}
		if err == nil && l.Next >= max(end.Offset, s.written) {
			return nil
		}
		res := s.cfg.Replicas.Fetch(s.life, replica.FetchRequest{
			ReplicaID: replica.ConsumerReplicaID, ReplicaEpoch: -1, MaxWait: loadWait, MinBytes: 1, MaxBytes: loadBytes,
			Partitions: []replica.FetchPartition{{ID: s.id, Offset: l.Next, CurrentLeaderEpoch: s.leaderEpoch, LastFetchedEpoch: -1, MaxBytes: loadBytes}},
		})[0]
		if res.Err != nil {
			return fmt.Errorf("read from offset %d: %w", l.Next, res.Err)
		}
		if err := l.Load(res.Records); err != nil {
			return err
		}
	}
	return s.life.Err()
}

// Loader replays record batches into a machine.
type Loader struct {
	Machine machine.Machine
	Logger  hclog.Logger
	// Next is the offset of the next record to replay.
	Next    int64
	records int
}

// Load replays the record batches of one read, and advances Next.
func (l *Loader) Load(batches []byte) error {
	for b, err := range recordbatch.Split(batches) {
		if err == nil {
			err = l.loadBatch(b)
		}
		if err != nil {
			return fmt.Errorf("read the batch at offset %d: %w", l.Next, err)
		}
	}
	return nil
}

func (l *Loader) loadBatch(b []byte) error {
	h, err := recordbatch.Parse(b)
	if err != nil {
		return err
	}
	var txn *machine.Transaction
	if h.IsTransactional() {
		txn = &machine.Transaction{ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch}
	}
	switch {
	case h.IsMarker():
		if m, invalid := recordbatch.ParseMarker(b); invalid == nil { // any other control batch ends nothing, as in partlog
			txn = &machine.Transaction{ProducerID: m.ProducerID, ProducerEpoch: m.ProducerEpoch, Marker: true, Commit: m.Commit}
			l.loadRecord(machine.Stored{Offset: h.BaseOffset, Transaction: txn})
		}
	case !h.IsControl():
		err = recordbatch.Iterate(b, loadBytesMax, func(r recordbatch.Record) bool {
			if h.Codec() != recordbatch.CodecNone { // the buffer is reused, and the machine may keep parts of the record
				r.Key, r.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
			}
			l.loadRecord(machine.Stored{Record: machine.Record{Key: r.Key, Value: r.Value}, Offset: r.Offset, Transaction: txn})
			return true
		})
	}
	if err == nil {
		l.Next = h.LastOffset() + 1
	}
	return err
}

// loadRecord only logs a malformed record, because one record must not make the whole partition unavailable.
func (l *Loader) loadRecord(r machine.Stored) {
	if r.Offset < l.Next {
		return
	}
	l.records++
	if err := l.Machine.Load(r); err != nil {
		l.Logger.Error("cannot load a coordinator record", "offset", r.Offset, "error", err)
	}
}
