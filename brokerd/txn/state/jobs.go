package state

import (
	"time"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// Decision is the outcome of one transaction, from which its markers are made.
type Decision struct {
	ProducerID    int64
	ProducerEpoch int16
	Commit        bool
	// TV2 is set if the decision raised the epoch, whichever protocol version the batches had.
	TV2              bool
	CoordinatorEpoch int32
	// PrepareOffset is the offset of the Prepare record. A partition leader recognizes a repeated marker by it (I28).
	PrepareOffset int64
	// Partitions is sorted by topic id and number.
	Partitions []fsm.PartitionID
}

// MarkersJob is a [machine.Job] that writes the markers of a decision.
type MarkersJob struct {
	TransactionalID string
	Decision
	// TimedOut is set if this coordinator aborted the transaction after its timeout.
	TimedOut bool
	// Err is the result. It is nil if every partition has a replicated marker or needs none.
	Err error
}

// ProducerIDJob is a [machine.Job] that gets an unused producer id.
type ProducerIDJob struct {
	TransactionalID string
	// ID and Err are the result.
	ID  int64
	Err error
}

// sendMarkers starts the markers of the committed Prepare record (I26).
func (s *Transactions) sendMarkers(e *entry) {
	job := &MarkersJob{TransactionalID: e.id, TimedOut: e.timedOut, Decision: Decision{
		ProducerID: e.producerID, ProducerEpoch: e.epoch, Commit: e.phase == prepareCommit, TV2: e.raised,
		CoordinatorEpoch: s.cfg.CoordinatorEpoch, PrepareOffset: e.offset, Partitions: make([]fsm.PartitionID,
			len(e.partitions)),
	}}
	for i, p := range e.partitions {
		job.Partitions[i] = p.id
	}
	s.start(e, job)
}

// takeProducerID returns an unused producer id, or starts a job that gets one and returns false.
func (s *Transactions) takeProducerID(e *entry) (int64, bool) {
	id := e.spareID
	if e.spareID = -1; id < 0 {
		s.start(e, &ProducerIDJob{TransactionalID: e.id})
	}
	return id, id >= 0
}

func (s *Transactions) start(e *entry, job machine.Job) {
	e.busy = true
	s.out.Jobs = append(s.out.Jobs, job)
}

// CompleteJob receives the result of a [MarkersJob] or a [ProducerIDJob].
func (s *Transactions) CompleteJob(now time.Time, j machine.Job) machine.Effects {
	s.now = now
	var e *entry
	var err error
	switch job := j.(type) {
	case *MarkersJob:
		if e, err = s.entries[job.TransactionalID], job.Err; err == nil {
			e.markedAt = now
		}
	case *ProducerIDJob:
		if e, err = s.entries[job.TransactionalID], job.Err; err == nil {
			e.spareID = job.ID
		}
	}
	if e.busy = false; err != nil {
		s.pause(e)
	}
	s.advance(e)
	return s.effects()
}
