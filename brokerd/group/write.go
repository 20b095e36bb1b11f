package group

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
)

const (
	// batchBytesMax is how much is written together. It fits into Kafka's default of max.message.bytes; a single write that
	// is larger goes alone, and the topic's limit judges it.
	batchBytesMax = 900 << 10
	// queueBytesMax bounds what waits to be written (I20). A write beyond it is refused, and its client asks again.
	queueBytesMax = 32 << 20
	// recordBytes is what a record has around its key and value, at most.
	recordBytes = 32
)

// batch are writes that are appended together, and what became of them.
type batch struct {
	writes []*state.Write
	err    error
}

// sizeOf is about how many bytes a write takes in the log.
func sizeOf(w *state.Write) int {
	size := 0
	for _, r := range w.Records {
		size += len(r.Key) + len(r.Value) + recordBytes
	}
	return size
}

// appendNext appends what has come together, unless a batch is under way.
func (s *shard) appendNext() {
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

// append writes a batch and waits for the in-sync replicas, for as long as it takes: until this broker leads no more it is not known
// whether they will have it. Clients have a timeout of their own.
func (s *shard) append(writes []*state.Write) error {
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
	a, err := s.replicas.Append(s.id, encoded, replica.AppendOptions{Acks: replica.AcksAll, LeaderEpoch: s.leaderEpoch, Urgent: true})
	if err != nil {
		return err
	}
	return s.replicas.AwaitReplicated(s.life, []replica.Appended{a})[0]
}

// completeBatch tells the groups what became of a batch. It returns false when it is not known what the log will have: somebody has to read
// it anew.
func (s *shard) completeBatch(b batch) bool {
	o, known := outcome(b.err)
	switch {
	case !known:
		s.logger.Info("coordinating ends: it is not known what the log has", "error", b.err)
		return false
	case o.Refusal == kerr.MessageTooLarge && len(b.writes) > 1:
		for _, w := range b.writes {
			s.queued += sizeOf(w)
		}
		s.queue = append(b.writes, s.queue...)
		s.batchBytes /= 2 // the topic takes less than is usual; at last each goes alone
		return true
	}
	for _, w := range b.writes {
		s.applyEffects(s.groups.CompleteWrite(time.Now(), w, o))
	}
	return true
}

// outcome is what an append means for the groups, with the codes that Kafka's coordinator gives to the errors of a log.
func outcome(err error) (o state.Outcome, known bool) {
	switch {
	case err == nil:
		return state.Outcome{InLog: true}, true
	case errors.Is(err, replica.ErrNotEnoughReplicasAfterAppend):
		return state.Outcome{InLog: true, Refusal: kerr.CoordinatorNotAvailable}, true
	case errors.Is(err, replica.ErrNotEnoughReplicas), errors.Is(err, replica.ErrNoSpace):
		return state.Outcome{Refusal: kerr.CoordinatorNotAvailable}, true
	case errors.Is(err, recordbatch.ErrTooLarge), errors.Is(err, partlog.ErrBatchTooLarge):
		return state.Outcome{Refusal: kerr.MessageTooLarge}, true
	default:
		return state.Outcome{}, false
	}
}
