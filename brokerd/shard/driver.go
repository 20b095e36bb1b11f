package shard

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

const (
	// roundBytesMax bounds the writes of one round. It is below Kafka's default max.message.bytes. A larger write is
	// appended alone, subject to the topic's limit.
	roundBytesMax = 900 << 10
	// QueueBytesMax bounds the write queue (I20). Further writes fail with a retriable error.
	QueueBytesMax = 32 << 20
	// recordBytes is the maximum encoding overhead of one record, and batchBytes that of a record batch with a marker.
	recordBytes, batchBytes = 32, 80
)

// Driver carries out the effects of one machine, and groups its writes into rounds. It has no goroutine or clock, so
// the simulator runs the same code as a [Shard]. It is not safe for concurrent use.
type Driver struct {
	Machine     machine.Machine
	ID          fsm.PartitionID
	LeaderEpoch int32
	// Reply sends a response, and Start starts a job. They must not block or call the machine.
	Reply func(machine.Reply)
	Start func(machine.Job)

	// queue holds the writes that wait for a round, and queued is their size.
	queue  []*machine.Write
	queued int
	// inFlight is set between NextRound and Complete.
	inFlight bool
}

// Apply sends the responses, starts the jobs and queues the writes.
func (d *Driver) Apply(now time.Time, e machine.Effects) {
	for _, r := range e.Replies {
		d.Reply(r)
	}
	for _, j := range e.Jobs {
		d.Start(j)
	}
	var refused []*machine.Write
	for _, w := range e.Writes {
		if size := sizeOf(w); d.queued+size <= QueueBytesMax {
			d.queue, d.queued = append(d.queue, w), d.queued+size
		} else {
			refused = append(refused, w)
		}
	}
	for _, w := range refused { // afterwards, so that the writes that this causes do not overtake those above
		d.Apply(now, d.Machine.CompleteWrite(now, w, machine.Outcome{Refusal: kerr.CoordinatorNotAvailable}))
	}
}

// NextRound takes the next writes from the queue. It returns nil if the queue is empty or a round is in flight.
func (d *Driver) NextRound() *Round {
	if d.inFlight || len(d.queue) == 0 {
		return nil
	}
	n, size := 0, 0
	for _, w := range d.queue {
		if n > 0 && size+sizeOf(w) > roundBytesMax {
			break
		}
		n, size = n+1, size+sizeOf(w)
	}
	r := &Round{id: d.ID, leaderEpoch: d.LeaderEpoch, writes: d.queue[:n:n]}
	d.queue, d.queued, d.inFlight = d.queue[n:], d.queued-size, true
	return r
}

// Complete passes the results of a round to the machine. It returns the error of a write with an unknown outcome. The
// caller must then release the machine, and load the partition again.
func (d *Driver) Complete(now time.Time, r *Round) error {
	for _, b := range r.batches {
		o, known := b.outcome()
		if !known {
			return b.err
		}
		for _, w := range b.writes {
			records := len(w.Records)
			d.Apply(now, d.Machine.CompleteWrite(now, w, o))
			o.Offset += int64(records)
		}
	}
	clear(r.writes) // the queue shares the array
	d.inFlight = false
	return nil
}

// sizeOf estimates the encoded size of a write.
func sizeOf(w *machine.Write) int {
	size := 0
	if w.Transaction != nil {
		size = batchBytes
	}
	for _, r := range w.Records {
		size += len(r.Key) + len(r.Value) + recordBytes
	}
	return size
}
