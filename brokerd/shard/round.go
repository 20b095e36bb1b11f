package shard

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// Appender is the part of replica.Manager that a round uses.
type Appender interface {
	Append(id fsm.PartitionID, records []byte, opts replica.AppendOptions) (replica.Appended, error)
}

// Round is a list of writes that are appended together, and then wait for the in-sync replicas once. It does not use
// the machine, so it can run on another goroutine.
type Round struct {
	id          fsm.PartitionID
	leaderEpoch int32
	writes      []*machine.Write
	// batches holds the writes that Append has tried, in order.
	batches []batch
}

// batch is the writes of one record batch, with their result.
type batch struct {
	writes   []*machine.Write
	appended replica.Appended
	err      error
}

// Append appends the writes, and returns the record batches to wait for. Neighboring writes outside transactions share
// a record batch.
func (r *Round) Append(log Appender, now time.Time) []replica.Appended {
	for rest := r.writes; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[0].Transaction == nil && rest[n].Transaction == nil {
			n++
		}
		if !r.appendBatch(log, now, rest[:n]) {
			break
		}
		rest = rest[n:]
	}
	var appended []replica.Appended
	for _, b := range r.batches {
		if b.err == nil {
			appended = append(appended, b.appended)
		}
	}
	return appended
}

// appendBatch appends writes as one record batch, or as several if the topic has a low max.message.bytes. It returns
// false if the outcome is unknown.
func (r *Round) appendBatch(log Appender, now time.Time, writes []*machine.Write) (known bool) {
	b := batch{writes: writes}
	b.appended, b.err = r.appendRecords(log, now, writes)
	o, known := b.outcome()
	if half := len(writes) / 2; half > 0 && o.Refusal == kerr.MessageTooLarge {
		return r.appendBatch(log, now, writes[:half]) && r.appendBatch(log, now, writes[half:])
	}
	r.batches = append(r.batches, b)
	return known
}

func (r *Round) appendRecords(log Appender, now time.Time, writes []*machine.Write) (replica.Appended, error) {
	records := make([]recordbatch.Record, 0, len(writes))
	for _, w := range writes {
		for _, record := range w.Records {
			records = append(records, recordbatch.Record{TimestampMs: now.UnixMilli(), Key: record.Key, Value: record.Value})
		}
	}
	encoded, err := recordbatch.Build(records, recordbatch.BuildOptions{})
	if err != nil {
		return replica.Appended{}, err
	}
	return log.Append(r.id, encoded, replica.AppendOptions{Acks: replica.AcksAll, LeaderEpoch: r.leaderEpoch, Urgent: true})
}

// Replicated records the result of the wait: one error for each record batch that Append returned.
func (r *Round) Replicated(errs []error) {
	for i := range r.batches {
		if b := &r.batches[i]; b.err == nil {
			b.err, errs = errs[0], errs[1:]
		}
	}
}

// outcome maps the error to the code that Kafka's coordinator uses. known is false if the records may or may not be in
// the log.
func (b batch) outcome() (o machine.Outcome, known bool) {
	switch err := b.err; {
	case err == nil:
		return machine.Outcome{InLog: true, Offset: b.appended.BaseOffset}, true
	case errors.Is(err, replica.ErrNotEnoughReplicasAfterAppend):
		return machine.Outcome{InLog: true, Offset: b.appended.BaseOffset, Refusal: kerr.CoordinatorNotAvailable}, true
	case errors.Is(err, replica.ErrNotEnoughReplicas), errors.Is(err, replica.ErrNoSpace):
		return machine.Outcome{Refusal: kerr.CoordinatorNotAvailable}, true
	case errors.Is(err, recordbatch.ErrTooLarge), errors.Is(err, partlog.ErrBatchTooLarge):
		return machine.Outcome{Refusal: kerr.MessageTooLarge}, true
	default:
		return machine.Outcome{}, false
	}
}
