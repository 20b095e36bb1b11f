// Package machine defines the state machine of a coordinator, which package shard runs. It is separate from shard, so
// that a state machine imports no clock, lock or I/O.
package machine

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

// Machine holds the state of one partition. One goroutine calls all methods. State that is in the log must change only
// in Load and CompleteWrite.
//
// The same events must give the same effects in the same order, or a seed of the simulator does not repeat.
type Machine interface {
	// Load replays one record or marker, in log order. It must copy the bytes that it keeps. An error is logged, and
	// loading continues.
	Load(r Stored) error
	// Loaded is called once, after the last Load and before the first event.
	Loaded(now time.Time, img *fsm.Image) Effects
	// SetImage passes on a newer metadata image. Images that arrive while the machine is busy are skipped.
	SetImage(now time.Time, img *fsm.Image) Effects
	// Handle processes a call. Each call gets at most one Reply, from this event or a later one.
	Handle(now time.Time, c *Call) Effects
	// Abandon reports that the sender of a call has stopped waiting. The call may already have its Reply.
	Abandon(now time.Time, c *Call) Effects
	// Tick handles the timeouts that are due. It may be called early.
	Tick(now time.Time) Effects
	// Next returns when Tick must be called next, or the zero time if there is no timeout.
	Next() time.Time
	// CompleteWrite applies the result of a write. Committed writes are completed in log order. If the result of a
	// write is unknown, the machine is released instead, and a new one loads the log.
	CompleteWrite(now time.Time, w *Write, o Outcome) Effects
	// CompleteJob receives a job that has finished.
	CompleteJob(now time.Time, j Job) Effects
	// Size returns two counts for metrics, for example those of groups and of their offsets.
	Size() (keys, items int)
	// Release is the last call to a machine, also if loading failed. It frees what the machine shares with others.
	Release()
}

// Call is a request for one key, such as a group id, together with its sender.
type Call struct {
	// Request has a type that the machine handles. If the call has to wait, the machine may clear large fields, so
	// that it does not keep the request frame in memory.
	Request kmsg.Request
	// ClientID and Host identify the sender.
	ClientID, Host string
	// Connection is the number of the sender's connection. A broker numbers them in the order in which it accepts them.
	Connection uint64
	// SentAfter is when the connection was accepted, or when its previous transactional request was answered. It is zero
	// in a call of a broker.
	SentAfter time.Time
	// Answer receives the response. It must have a buffer of one.
	Answer chan kmsg.Response
	// Accepted, if not nil, runs on the caller's goroutine once the coordinator has received the call.
	Accepted func()
}

// LateFunc records that a producer has used a connection. It reports whether the producer has used a newer one in the
// same epoch. It has then given up the request, which may belong to an earlier transaction (I28).
type LateFunc func(producerID int64, epoch int16, connection uint64) bool

// Reply is the response to a call, which may be an earlier call that was parked.
type Reply struct {
	To *Call
	// Response is nil if the call was not executed, and its connection must be closed.
	Response kmsg.Response
}

// Effects lists the actions that the caller must carry out.
type Effects struct {
	Replies []Reply
	// Writes must be appended to the log in order. Report the result of each to [Machine.CompleteWrite].
	Writes []*Write
	// Jobs run concurrently. Pass each to [Machine.CompleteJob] when it has finished.
	Jobs []Job
}

// Job is work that blocks or takes long, such as sending markers. It points to a struct of the machine's package, with
// fields for the input and the result. The machine must not use those fields while the job runs, and must limit the
// number of its jobs. Jobs are canceled when their machine is released.
type Job any

// Write is a list of records that are appended atomically, or a marker.
type Write struct {
	Records []Record
	// Transaction is nil unless the records belong to a transaction, or the write is a marker.
	Transaction *Transaction
	// Done is for the machine itself. It receives the result, after any committed records have been applied.
	Done func(refusal *kerr.Error)
}

// Record is a record of the coordinator's topic. A nil value is a tombstone.
type Record struct{ Key, Value []byte }

// Transaction identifies the transaction of a write or of a stored record.
type Transaction struct {
	ProducerID    int64
	ProducerEpoch int16
	// Marker is set for the marker that ends the transaction. A marker has no records. Commit is its type.
	Marker, Commit bool

	// The remaining fields are set only in a write. Verification allows records to open the transaction.
	// CoordinatorEpoch and Source identify the sender of a marker.
	Verification     partlog.Verification
	CoordinatorEpoch int32
	Source           partlog.MarkerSource
}

// Stored is a record or a marker in the log.
type Stored struct {
	Record
	Offset int64
	// Transaction is nil for a record outside a transaction.
	Transaction *Transaction
}

// Outcome is the result of a write.
type Outcome struct {
	// InLog is set if the records are committed. A repeated marker succeeds without it, because it is not written.
	InLog bool
	// Offset is the offset of the write's first record, if InLog is set. The other records follow it without a gap.
	Offset int64
	// Refusal is the error for the waiting clients, or nil. It can be set together with InLog, for example if the ISR
	// shrank below min.insync.replicas after the append. It is then retriable.
	Refusal *kerr.Error
}
