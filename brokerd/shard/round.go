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
	AppendMarker(id fsm.PartitionID, marker recordbatch.Marker, opts replica.MarkerOptions) (replica.Appended, error)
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
	if txn := writes[0].Transaction; txn != nil && txn.Marker {
		m := recordbatch.Marker{ProducerID: txn.ProducerID, ProducerEpoch: txn.ProducerEpoch, CoordinatorEpoch: txn.CoordinatorEpoch, Commit: txn.Commit}
		b.appended, b.err = log.AppendMarker(r.id, m,
			replica.MarkerOptions{LeaderEpoch: r.leaderEpoch, MarkerSource: txn.Source})
	} else {
		b.appended, b.err = r.appendRecords(log, now, writes)
	}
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
	build, opts := recordbatch.BuildOptions{}, replica.AppendOptions{Acks: replica.AcksAll, LeaderEpoch: r.leaderEpoch, Urgent: true}
	if txn := writes[0].Transaction; txn != nil {
		build.Producer = &recordbatch.Producer{ID: txn.ProducerID, Epoch: txn.ProducerEpoch, BaseSequence: recordbatch.NoSequence}
		build.Attributes, opts.Origin, opts.Verification = recordbatch.AttrTransactional, partlog.OriginCoordinator, txn.Verification
	}
	encoded, err := recordbatch.Build(records, build)
	if err != nil {
		return replica.Appended{}, err
	}
	return log.Append(r.id, encoded, opts)
}

// Replicated records the result of the wait: one error for each record batch that Append returned.
func (r *Round) Replicated(errs []error) {
	for i := range r.batches {
		if b := &r.batches[i]; b.err == nil {
			b.err, errs = errs[0], errs[1:]
		}
	}
}

// refusals maps the errors after which a record batch is not in the log to the codes that Kafka's coordinators use. An
// error that is missing here reloads the partition, which interrupts all its keys.
var refusals = []struct {
	err  error
	code *kerr.Error
}{
	{replica.ErrNotEnoughReplicas, kerr.CoordinatorNotAvailable},
	{replica.ErrNoSpace, kerr.CoordinatorNotAvailable},
	{recordbatch.ErrTooLarge, kerr.MessageTooLarge},
	{partlog.ErrBatchTooLarge, kerr.MessageTooLarge},
	{partlog.ErrUnverified, kerr.CoordinatorLoadInProgress}, // the client retries at the same broker, which verifies again
	{partlog.ErrStaleVerification, kerr.CoordinatorLoadInProgress},
	{partlog.ErrInvalidTxnState, kerr.InvalidTxnState},
	{partlog.ErrTooManyTransactions, kerr.TransactionAbortable},
	{partlog.ErrCoordinatorFenced, kerr.TransactionCoordinatorFenced},
	{partlog.ErrInvalidProducerEpoch, kerr.InvalidProducerEpoch},
}

// outcome returns the result of the batch's first write. known is false if the records may or may not be in the log.
func (b batch) outcome() (o machine.Outcome, known bool) {
	if b.err == nil || errors.Is(b.err, replica.ErrNotEnoughReplicasAfterAppend) {
		o = machine.Outcome{InLog: !b.appended.Duplicate, Offset: b.appended.BaseOffset}
		if b.err != nil {
			o.Refusal = kerr.CoordinatorNotAvailable
		}
		return o, true
	}
	for _, r := range refusals {
		if errors.Is(b.err, r.err) {
			return machine.Outcome{Refusal: r.code}, true
		}
	}
	return machine.Outcome{}, false
}
