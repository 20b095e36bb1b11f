package state

import (
	"math"
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// phase is Kafka's TransactionState. The values up to completeAbort are stored in records.
type phase int8

const (
	empty phase = iota
	ongoing
	prepareCommit
	prepareAbort
	completeCommit
	completeAbort
	// dead is the phase of an id without a record.
	dead
	// prepareEpochFence is never used, but it is a valid filter of ListTransactions.
	prepareEpochFence
	// blocked is the phase of an id with a malformed last record. That record may have decided a transaction, so the
	// one before it must not be used. Kafka has no such state.
	blocked
)

// Blocked is the state that DescribeTransactions and ListTransactions report for an id with a malformed record.
const Blocked = "Blocked"

var phaseNames = []string{
	"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit",
	"CompleteAbort", "Dead", "PrepareEpochFence", Blocked,
}

func (p phase) String() string { return phaseNames[p] }

func (p phase) prepared() bool { return p == prepareCommit || p == prepareAbort }

func (p phase) completed() bool { return p == completeCommit || p == completeAbort }

// open reports whether partitions can have records of the transaction that lack a marker.
func (p phase) open() bool { return p == ongoing || p.prepared() }

// lastEpoch is the highest epoch that a producer gets. The epoch above it is reserved for markers.
const lastEpoch = math.MaxInt16 - 1

// producer is a producer id with an epoch.
type producer struct {
	id    int64
	epoch int16
}

var noProducer = producer{-1, -1}

// status is the content of a record. It is a value: a change makes a copy, and partitions is never modified in place.
type status struct {
	summary
	transaction
}

// summary is the part of a status that an idle id keeps. It has no fields of type producer, because of their padding.
type summary struct {
	// retryID and retryEpoch are the producer before the last raise of the epoch, if that producer may still ask for the
	// new one (KIP-360). Otherwise they are -1.
	producerID, retryID int64
	epoch, retryEpoch   int16
	timeoutMs           int32
	// startMs is the start of the last transaction, or -1.
	startMs, updatedMs int64
	phase              phase
}

// transaction is the part of a status that exists only in an open phase.
type transaction struct {
	// partitions is sorted by comparePartitions, and has no duplicates.
	partitions []partition
	// raised is set if the Prepare record raised the epoch. Its markers are then TV2 markers.
	raised bool
	// timedOut is set if the transaction was aborted after its timeout. It is not stored.
	timedOut bool
	// nextID replaces the producer id after the markers. It is valid if the epoch is above lastEpoch.
	nextID int64
}

// partition belongs to a transaction. The topic id identifies it, because a re-created topic is another topic.
type partition struct {
	id    fsm.PartitionID
	topic string
}

func comparePartitions(a, b partition) int { return a.id.Compare(b.id) }

// union returns the partitions of both lists, sorted and without duplicates.
func union(a, b []partition) []partition {
	all := slices.Concat(a, b)
	slices.SortFunc(all, comparePartitions)
	return slices.CompactFunc(all, func(a, b partition) bool { return a.id == b.id })
}

// noRecord is the status of an unknown id.
var noRecord = status{summary: summary{producerID: -1, epoch: -1, retryID: -1, retryEpoch: -1, startMs: -1, phase: dead}}

func (st summary) current() producer { return producer{st.producerID, st.epoch} }

func (st summary) retry() producer { return producer{st.retryID, st.retryEpoch} }

// isRetry reports whether p is the producer before the last raise of the epoch.
func (st *summary) isRetry(p producer) bool { return st.retryID >= 0 && p == st.retry() }

func (st *summary) setCurrent(p producer) { st.producerID, st.epoch = p.id, p.epoch }

func (st *summary) setRetry(p producer) { st.retryID, st.retryEpoch = p.id, p.epoch }

func (st *status) has(p partition) bool {
	_, found := slices.BinarySearchFunc(st.partitions, p, comparePartitions)
	return found
}

// decided returns the status with the outcome p, which is prepareCommit or prepareAbort. A transaction without
// partitions needs no markers, so it is complete at once.
func (st status) decided(p phase) status {
	if st.phase = p; len(st.partitions) == 0 {
		return st.completed()
	}
	return st
}

// completed returns the status after the markers of a prepared transaction. It returns any other status unchanged.
func (st status) completed() status {
	if !st.phase.prepared() {
		return st
	}
	if st.epoch > lastEpoch {
		st.setCurrent(producer{st.nextID, 0})
	}
	st.phase += completeCommit - prepareCommit
	st.transaction = transaction{}
	return st
}
