package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	txnstate "github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm"
)

// This file checks I25 to I29. It reads every partition up to its high watermark, in the order in which the high
// watermarks move, and compares that with what the clients asked for and received.
//
// The invariants depend on I17. So all checks end when any partition is excused from it, which takes a power failure
// without flush.messages=1 or an unclean election. A deleted topic ends only the checks of its own partitions.

// txnChecker holds the committed records of all partitions, and the clients' transactions.
type txnChecker struct {
	s    *Sim
	logs map[fsm.PartitionID]*committedLog
	// values holds the transaction of each value that was written in one.
	values map[uint64]*transaction
	// states holds the last record of each producer id in __transaction_state.
	states map[int64]*kmsg.TxnMetadataValue
	// owners holds the instance that received each epoch, and newest the highest such epoch of each producer id.
	owners map[producerEpoch]string
	newest map[int64]int16
	// members is the state of the checks in check_members.go.
	members memberChecker

	// successions holds the last two coordinators of each partition of __transaction_state.
	successions [internalPartitions]succession
	// producerIDs is the last producer id. atNextMarker is a fault that waits for a marker, or nil.
	producerIDs  int64
	atNextMarker func(coordinator, leader *broker)
}

// outcome is how a transaction ended.
type outcome int

const (
	undecided outcome = iota
	committed
	aborted
)

func outcomeOf(commit bool) outcome {
	if commit {
		return committed
	}
	return aborted
}

func (o outcome) String() string { return [...]string{"undecided", "committed", "aborted"}[o] }

// transaction is a transaction as its client sees it.
type transaction struct {
	producer   producerEpoch
	partitions []fsm.PartitionID
	values     []uint64
	// mayCommit is set if the client asked to commit before another had received a higher epoch.
	mayCommit bool
	// outcome comes from the first marker or from the response to EndTxn.
	outcome outcome
}

func (t *transaction) String() string {
	return fmt.Sprintf("producer %v with values %v", t.producer, t.values)
}

// committedLog holds the records of a partition below its high watermark, by offset.
type committedLog struct {
	topic   string
	records []*committedRecord
	// open holds the records that have no marker yet, by producer id.
	open map[int64][]*committedRecord
}

// committedRecord is a record with the parts that the checks need.
type committedRecord struct {
	offset int64
	// value is the value of a data record or the offset that a record commits for partition. It is 0 for other records.
	value     uint64
	partition int32
	// outcome is set from the offset decidedAt on. That is the record's own offset, or that of its marker.
	outcome   outcome
	decidedAt int64
	// state is set for a record of __transaction_state.
	state *kmsg.TxnMetadataValue
}

// outcomeBelow returns the outcome that a reader of the offsets below end can know.
func (r *committedRecord) outcomeBelow(end int64) outcome {
	if r.decidedAt >= end {
		return undecided
	}
	return r.outcome
}

func newTxnChecker(s *Sim) *txnChecker {
	return &txnChecker{
		s: s, logs: map[fsm.PartitionID]*committedLog{}, values: map[uint64]*transaction{},
		states: map[int64]*kmsg.TxnMetadataValue{}, owners: map[producerEpoch]string{}, newest: map[int64]int16{},
	}
}

// void reports whether a partition may have lost records.
func (c *txnChecker) void() bool { return c.s.stats.excused > 0 }

func (c *txnChecker) fail(invariant int, format string, args ...any) {
	if !c.void() {
		c.s.fail(invariant, format, args...)
	}
}

// newValue returns a unique value. t is nil outside a transaction.
func (c *txnChecker) newValue(t *transaction) uint64 {
	c.s.values++
	if t != nil {
		t.values, c.values[c.s.values] = append(t.values, c.s.values), t
	}
	return c.s.values
}

// granted checks that only one instance of a producer receives an epoch (I28).
func (c *txnChecker) granted(p producerEpoch, instance string) {
	if owner, taken := c.owners[p]; taken {
		c.fail(28, "%s received producer id and epoch %v, which %s had received before", instance, p, owner)
	}
	c.owners[p], c.newest[p.id] = instance, max(c.newest[p.id], p.epoch)
}

// requested notes a client's first EndTxn for a transaction.
func (c *txnChecker) requested(t *transaction, commit bool) {
	t.mayCommit = commit && t.producer.epoch >= c.newest[t.producer.id]
}

// confirmed notes a successful response to EndTxn.
func (c *txnChecker) confirmed(t *transaction, commit bool) {
	c.ended(t, outcomeOf(commit), "the response to EndTxn")
	if commit && !c.void() {
		c.s.stats.commits++
	}
}

// ended checks that a transaction has one outcome, and commits only at its client's request (I28).
func (c *txnChecker) ended(t *transaction, o outcome, where string) {
	switch {
	case t.outcome != undecided && t.outcome != o:
		c.fail(28, "the transaction of %v is torn: it was %v, but %s has it %v", t, t.outcome, where, o)
	case o == committed && !t.mayCommit:
		c.fail(28, "the transaction of %v is committed in %s, but its producer has not asked for that with a valid epoch",
			t, where)
	}
	t.outcome = o
}

// decided checks that markers are sent only for a Prepare record below the high watermark, with its outcome (I26).
func (c *txnChecker) decided(h *hosted, d txnstate.Decision) {
	want := kmsg.TransactionStatePrepareAbort
	if d.Commit {
		want = kmsg.TransactionStatePrepareCommit
	}
	records := c.log(h).records
	if d.PrepareOffset >= int64(len(records)) {
		c.fail(26, "%s sends the markers %+v, but its high watermark is %d", h, d, len(records))
	} else if v := records[d.PrepareOffset].state; v == nil || v.State != want ||
		v.ProducerID != d.ProducerID || v.ProducerEpoch != d.ProducerEpoch {
		c.fail(26, "%s sends the markers %+v for the record %+v", h, d, v)
	}
}

func (c *txnChecker) log(h *hosted) *committedLog {
	if c.logs[h.id] == nil {
		c.logs[h.id] = &committedLog{topic: h.topic, open: map[int64][]*committedRecord{}}
	}
	return c.logs[h.id]
}

// follow reads the records that a replica's high watermark has passed for the first time.
func (c *txnChecker) follow(h *hosted, st replica.DriverState) {
	if st.Stable < st.Start || st.Stable > st.High {
		c.s.fail(25, "%s: start %d, last stable offset %d, high watermark %d", h, st.Start, st.Stable, st.High)
	}
	for l := c.log(h); int64(len(l.records)) < st.High && !c.void() && c.s.violation == nil; {
		info, err := h.log.Read(int64(len(l.records)), fetchBytes, st.High, true)
		if err == nil && len(info.Records) == 0 {
			err = errors.New("no records")
		}
		if err == nil {
			err = eachRecord(info.Records, func(batch recordbatch.Header, r recordbatch.Record) { c.add(h, batch, r) })
		}
		if err != nil {
			c.s.fail(16, "%s cannot be read at %d: %v", h, len(l.records), err)
		}
	}
}

// isCommit reports whether the record of a marker has the type commit.
func isCommit(marker recordbatch.Record) bool { return binary.BigEndian.Uint16(marker.Key[2:]) == 1 }

// add checks a record that has just been committed.
func (c *txnChecker) add(h *hosted, batch recordbatch.Header, from recordbatch.Record) {
	l, r := c.log(h), &committedRecord{offset: from.Offset, outcome: committed, decidedAt: from.Offset}
	l.records = append(l.records, r)
	var key kmsg.OffsetCommitKey
	var value kmsg.OffsetCommitValue
	switch {
	case batch.IsControl():
		o := outcomeOf(isCommit(from))
		c.s.tracef("%s has a marker at %d: producer {%d %d} %v", h, r.offset, batch.ProducerID, batch.ProducerEpoch, o)
		for _, open := range l.open[batch.ProducerID] {
			open.outcome, open.decidedAt = o, r.offset
			c.ended(c.values[open.value], o, fmt.Sprintf("%s at %d", c.s.check.name(h.id), open.offset))
		}
		delete(l.open, batch.ProducerID)
		return
	case l.topic == fsm.TransactionsTopic:
		r.state = &kmsg.TxnMetadataValue{}
		if err := r.state.ReadFrom(from.Value); err != nil {
			c.fail(26, "%s has a malformed record at %d: %v", h, r.offset, err)
		}
		c.s.tracef("%s has a state at %d: producer {%d %d} %v",
			h, r.offset, r.state.ProducerID, r.state.ProducerEpoch, r.state.State)
		c.states[r.state.ProducerID] = r.state
		for _, id := range sortedKeys(c.logs) {
			c.checkKnown(id, r.state.ProducerID)
		}
	case l.topic != fsm.OffsetsTopic:
		r.value = binary.BigEndian.Uint64(from.Value)
	case key.ReadFrom(from.Key) == nil && key.Version == 1 && value.ReadFrom(from.Value) == nil:
		r.value, r.partition = uint64(value.Offset), key.Partition
	}
	if batch.IsTransactional() {
		r.outcome, l.open[batch.ProducerID] = undecided, append(l.open[batch.ProducerID], r)
		c.checkKnown(h.id, batch.ProducerID)
	}
}

// checkKnown checks that the coordinator's last record lists a partition, if the producer has an open transaction there
// (I27).
func (c *txnChecker) checkKnown(id fsm.PartitionID, producer int64) {
	l, v := c.logs[id], c.states[producer]
	if len(l.open[producer]) == 0 || c.s.check.parts[id] == nil {
		return
	}
	if v == nil || !slices.ContainsFunc(v.Topics, func(t kmsg.TxnMetadataValueTopic) bool {
		return t.Topic == l.topic && slices.Contains(t.Partitions, id.Partition)
	}) {
		c.fail(27, "producer %d has an open transaction in %s at %d, but its coordinator has %+v",
			producer, c.s.check.name(id), l.open[producer][0].offset, v)
	}
}

// read filters the response to a read_committed fetch as clients do, and checks that exactly the committed records
// remain (I25). It returns the next offset.
//
// A marker counts once any high watermark has passed it. A leader that restarts from an old checkpoint can have a lower
// high watermark, and still know that the marker was replicated.
func (c *txnChecker) read(h *hosted, offset int64, res replica.FetchResult) int64 {
	if c.void() || c.s.check.parts[h.id] == nil {
		return offset
	}
	records, listed, skipped := c.log(h).records, res.Aborted, map[int64]bool{}
	err := eachRecord(res.Records, func(batch recordbatch.Header, r recordbatch.Record) {
		for ; len(listed) > 0 && listed[0].FirstOffset <= r.Offset; listed = listed[1:] {
			skipped[listed[0].ProducerID] = true
		}
		if batch.IsControl() && !isCommit(r) {
			delete(skipped, batch.ProducerID)
		}
		got := outcomeOf(batch.IsControl() || !skipped[batch.ProducerID])
		if r.Offset != offset || offset >= int64(len(records)) {
			c.fail(25, "%s returns offset %d instead of %d, with high watermark %d", h, r.Offset, offset, res.HighWatermark)
		} else if want := records[offset].outcome; got != want {
			c.fail(25, "%s returns the record at %d as %v, but it is %v; aborted are %v", h, offset, got, want, res.Aborted)
		}
		offset = r.Offset + 1
		c.s.stats.consumed++
	})
	if err != nil {
		c.s.fail(16, "%s returned unreadable records: %v", h, err)
	}
	return offset
}

// fetched checks the response to an OffsetFetch with RequireStable against the records that the coordinator has applied
// (I29). A write in flight can make an offset unstable too, so that error is always accepted.
func (c *txnChecker) fetched(by *coordinator, got kmsg.OffsetFetchResponseGroupTopicPartition) {
	if c.void() || got.ErrorCode != 0 {
		return
	}
	want := int64(-1)
	for _, r := range c.log(by.h).records[:by.applied] {
		if r.value == 0 || r.partition != got.Partition {
			continue
		}
		switch r.outcomeBelow(by.applied) {
		case committed:
			want = int64(r.value)
		case undecided:
			c.fail(29, "%s returns a stable offset for partition %d, but the record at %d is pending",
				by.h, got.Partition, r.offset)
		case aborted:
		}
	}
	if c.s.stats.fetched++; got.Offset != want {
		c.fail(29, "%s returns offset %d for partition %d, but its log up to %d says %d",
			by.h, got.Offset, got.Partition, by.applied, want)
	}
}

// audit checks at the end that every transaction has ended, and that readers reach the end of each partition.
func (c *txnChecker) audit() {
	if c.void() {
		return
	}
	for _, id := range sortedKeys(c.s.check.parts) {
		h := c.s.brokerByID(c.s.check.parts[id].leader).replicas[id]
		l, offset := c.log(h), int64(0)
		if len(l.open) > 0 {
			c.fail(27, "in the end producers %v have open transactions in %s", slices.Sorted(maps.Keys(l.open)), h)
		}
		for next := h.readCommitted(0); next > offset; next = h.readCommitted(next) {
			offset = next
		}
		if offset != int64(len(l.records)) {
			c.fail(25, "in the end a reader of %s stops at %d, before the high watermark %d", h, offset, len(l.records))
		}
		if h.topic == fsm.OffsetsTopic {
			c.auditOffsets(h)
		}
	}
	c.auditMembers()
}

// auditOffsets checks that no offset stays unstable.
func (c *txnChecker) auditOffsets(h *hosted) {
	for partition := range int32(offsetsPartitions) {
		h.b.coordinatorOf(h.id).fetchOffset(partition, func(resp kmsg.Response, _ error) {
			if fetched, ok := resp.(*kmsg.OffsetFetchResponse); !ok || fetched.Groups[0].Topics[0].Partitions[0].ErrorCode != 0 {
				c.fail(29, "in the end %s answers an OffsetFetch with %+v", h, resp)
			}
		})
	}
}
