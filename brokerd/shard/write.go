package shard

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/internal/invariants"
)

const (
	// batchBytesMax bounds the writes combined into one record batch. It is below Kafka's default max.message.bytes. A
	// larger write is appended alone, subject to the topic's limit.
	batchBytesMax = 900 << 10
	// QueueBytesMax bounds the write queue (I20). Further writes fail with a retriable error.
	QueueBytesMax = 32 << 20
	// recordBytes is the maximum encoding overhead of one record.
	recordBytes = 32
)

// batch is a list of writes that are appended together, with the result.
type batch struct {
	writes []*machine.Write
	err    error
}

// sizeOf estimates the encoded size of a write.
func sizeOf(w *machine.Write) int {
	size := 0
	for _, r := range w.Records {
		size += len(r.Key) + len(r.Value) + recordBytes
	}
	return size
}

// appendNext starts appending the queued writes, unless an append is already in flight.
func (s *Shard) appendNext() {
	if s.appended != nil || len(s.queue) == 0 {
		return
	}
	n, size := 0, 0
	for _, w := range s.queue {
		if n > 0 && size+sizeOf(w) > s.batchBytes {
			break
		}
		size += sizeOf(w)
		n++
	}
	b := batch{writes: s.queue[:n:n]}
	s.queue, s.queued = s.queue[n:], s.queued-size
	appended := make(chan batch, 1)
	s.appended = appended
	go func() {
		b.err = s.append(b.writes)
		appended <- b
	}()
}

// append writes a batch and waits for the in-sync replicas. It has no timeout, because the batch can still commit as
// long as this broker leads. Client requests time out separately.
func (s *Shard) append(writes []*machine.Write) error {
	now := time.Now().UnixMilli()
	var records []recordbatch.Record
	for _, w := range writes {
		for _, r := range w.Records {
			records = append(records, recordbatch.Record{TimestampMs: now, Key: r.Key, Value: r.Value})
		}
	}
	encoded, err := recordbatch.Build(records, recordbatch.BuildOptions{})
	if err != nil {
		return err
	}
	a, err := s.cfg.Replicas.Append(s.id, encoded, replica.AppendOptions{Acks: replica.AcksAll, LeaderEpoch: s.leaderEpoch, Urgent: true})
	if err != nil {
		return err
	}
	err = s.cfg.Replicas.AwaitReplicated(s.life, []replica.Appended{a})[0]
	if invariants.Enabled && err == nil {
		s.assertCommitted(a)
	}
	return err
}

// completeBatch passes the result of an append to the machine. It returns false if the outcome is unknown; the caller
// must then reload the partition.
func (s *Shard) completeBatch(b batch) bool {
	o, known := outcome(b.err)
	switch {
	case !known:
		s.logger.Info("reloading coordinator state after a write with an unknown outcome", "error", b.err)
		return false
	case o.Refusal == kerr.MessageTooLarge && len(b.writes) > 1:
		for _, w := range b.writes {
			s.queued += sizeOf(w)
		}
		s.queue = append(b.writes, s.queue...)
		s.batchBytes /= 2 // the topic has a low max.message.bytes: retry with smaller batches
		return true
	}
	for _, w := range b.writes {
		s.applyEffects(s.machine.CompleteWrite(time.Now(), w, o))
	}
	return true
}

// outcome maps an append error to the code that Kafka's coordinator uses. known is false if the records may or may not
// be in the log.
func outcome(err error) (o machine.Outcome, known bool) {
	switch {
	case err == nil:
		return machine.Outcome{InLog: true}, true
	case errors.Is(err, replica.ErrNotEnoughReplicasAfterAppend):
		return machine.Outcome{InLog: true, Refusal: kerr.CoordinatorNotAvailable}, true
	case errors.Is(err, replica.ErrNotEnoughReplicas), errors.Is(err, replica.ErrNoSpace):
		return machine.Outcome{Refusal: kerr.CoordinatorNotAvailable}, true
	case errors.Is(err, recordbatch.ErrTooLarge), errors.Is(err, partlog.ErrBatchTooLarge):
		return machine.Outcome{Refusal: kerr.MessageTooLarge}, true
	default:
		return machine.Outcome{}, false
	}
}
