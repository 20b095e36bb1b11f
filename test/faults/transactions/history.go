package transactions

import (
	"fmt"

	"github.com/skiffmq/skiff/test/harness/records"
)

// Version is the version of the transaction protocol.
type Version string

// The versions. TV2 raises the producer epoch with every transaction (KIP-890).
const (
	TV1 Version = "TV1"
	TV2 Version = "TV2"
)

// Outcome is what a writer knows about its transaction.
type Outcome string

// The outcomes.
const (
	// Committed: the commit returned no error.
	Committed Outcome = "committed"
	// Aborted: the commit was never called. It does not matter whether an abort succeeded.
	Aborted Outcome = "aborted"
	// Unknown: the commit returned an error. Even a fenced commit can be the retry of one that succeeded.
	Unknown Outcome = "unknown"
)

// Topic is the role of a topic in the workload.
type Topic string

// The topics.
const (
	// Plain gets at least one value of every transaction, so it shows whether an unknown transaction has committed.
	Plain Topic = "plain"
	// Compacted may lose a value once a later committed value has the same key.
	Compacted Topic = "compacted"
	// Copy must equal Plain, partition by partition.
	Copy Topic = "copy"
	// offsetsTopic is checked only for transactions that never end.
	offsetsTopic Topic = "__consumer_offsets"
	stateTopic   Topic = "__transaction_state"
)

// Partition names a partition.
type Partition struct {
	Topic  Topic
	Number int32
}

// String returns the partition as topic-number.
func (p Partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Number) }

// noOffset is the offset of a write that was not acknowledged, and the position of a group without offsets.
const noOffset = -1

// Place is the location of a record.
type Place struct {
	Partition Partition
	Offset    int64
}

// String returns the place in words.
func (p Place) String() string { return fmt.Sprintf("%v offset %d", p.Partition, p.Offset) }

// Write is a value that a writer has sent.
type Write struct {
	ID records.ID
	// Place comes from the acknowledgement. Without one, its offset is noOffset.
	Place
	Key string
}

// Transaction is one transaction of a writer.
type Transaction struct {
	// Writer and Number identify it. Each writer counts from 0.
	Writer  uint32
	Number  int64
	Version Version
	// ProducerID and ProducerEpoch help to find it in the logs.
	ProducerID    int64
	ProducerEpoch int16
	Writes        []Write
	// HasOffset reports whether it tried to commit Number as the offset of its writer's group.
	HasOffset bool
	Outcome   Outcome
	// CommitCalled is the time just before the commit. All times of a history come from one counter.
	CommitCalled int64
}

// String describes the transaction.
func (t *Transaction) String() string {
	return fmt.Sprintf("%s transaction %d of writer %d (%s, producer id %d, epoch %d)",
		t.Outcome, t.Number, t.Writer, t.Version, t.ProducerID, t.ProducerEpoch)
}

// Read is a value that a read_committed reader has received.
type Read struct {
	// ID is zero, which no writer uses, if the value is corrupt.
	ID records.ID
	Place
	// At is a time after the value arrived.
	At int64
}

// Span is the part of a partition that a reader has passed, from From up to and excluding To.
// The reader had to reach End.
type Span struct{ From, To, End int64 }

// View is what one reader has received, in order.
type View struct {
	Name string
	// Final marks a read of whole partitions after all transactions have ended.
	Final bool
	Reads []Read
	Spans map[Partition]Span
}

// Position is the stable offset of a writer's group, fetched between its transactions After and After+1.
type Position struct {
	Writer uint32
	After  int64
	// Offset is the number of the transaction that committed it, or noOffset.
	Offset int64
}

// History is everything that the clients of a run have seen.
type History struct {
	// Transactions has those of each writer in the order of their numbers.
	Transactions []*Transaction
	Views        []*View
	Positions    []Position
}
