// Package machine defines the state machine of a coordinator, which package shard runs. It is separate from shard, so
// that a state machine imports no clock, lock or I/O.
package machine

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Machine holds the state of one partition. One goroutine calls all methods. State that is in the log must change only
// in Load and CompleteWrite (ADR 0009).
type Machine interface {
	// Load replays one record, in log order. After an error, the record is logged and skipped.
	Load(r Record) error
	// Loaded is called once, after the last Load and before the first event.
	Loaded(now time.Time)
	// Handle processes a call. Each call gets at most one Reply, from this event or a later one.
	Handle(now time.Time, c *Call) Effects
	// Abandon reports that the sender of a call has stopped waiting.
	Abandon(now time.Time, c *Call) Effects
	// Tick handles the timeouts that are due.
	Tick(now time.Time) Effects
	// Next returns when Tick must be called next.
	Next() time.Time
	// CompleteWrite applies the result of a write. Committed writes are completed in log order.
	CompleteWrite(now time.Time, w *Write, o Outcome) Effects
	// Size returns two counts for metrics, for example those of groups and of their offsets.
	Size() (keys, items int)
	// Release is the last call to a machine that was loaded. It frees what the machine shares with others.
	Release()
}

// Call is a request for one key, such as a group id, together with its sender.
type Call struct {
	// Request has a type that the machine handles. If the call has to wait, the machine may clear large fields, so
	// that it does not keep the request frame in memory.
	Request kmsg.Request
	// ClientID and Host identify the sender.
	ClientID, Host string
	// Answer receives the response. It must have a buffer of one.
	Answer chan kmsg.Response
	// Accepted, if not nil, runs on the caller's goroutine once the coordinator has received the call.
	Accepted func()
}

// Reply is the response to a call, which may be an earlier call that was parked.
type Reply struct {
	To       *Call
	Response kmsg.Response
}

// Effects lists the actions that the caller must carry out.
type Effects struct {
	Replies []Reply
	// Writes must be appended to the log in order. Report the result of each to [Machine.CompleteWrite].
	Writes []*Write
}

// Write is a list of records that are appended atomically.
type Write struct {
	Records []Record
	// Done is for the machine itself. It receives the result, after any committed records have been applied.
	Done func(refusal *kerr.Error)
}

// Record is a record of the coordinator's topic. A nil value is a tombstone.
type Record struct{ Key, Value []byte }

// Outcome is the result of a write.
type Outcome struct {
	// InLog is set if the records are committed.
	InLog bool
	// Refusal is the error for the waiting clients, or nil. It can be set together with InLog, for example if the ISR
	// shrank below min.insync.replicas after the append.
	Refusal *kerr.Error
}
