package state

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// Verification asks whether partitions belong to a producer's transaction. A partition leader sends it before it
// appends the transaction's first batch (KIP-890, I27).
type Verification struct {
	TransactionalID string
	ProducerID      int64
	ProducerEpoch   int16
	Partitions      []fsm.PartitionID
	// Add adds the partitions, and begins a transaction if necessary (TV2).
	Add bool
}

// Verdict is the answer to a Verification.
type Verdict struct {
	// Refusal is nil if all partitions belong to the transaction. PRODUCER_FENCED, INVALID_PRODUCER_ID_MAPPING and
	// TRANSACTION_ABORTABLE are final. The others are retriable.
	Refusal *kerr.Error
	// Missing, if not empty, limits the refusal to these partitions. It is sorted by topic id and number.
	Missing []fsm.PartitionID
	// CoordinatorEpoch lets the leader detect the answer of a coordinator that has been replaced. It is set if any
	// partition belongs to the transaction.
	CoordinatorEpoch int32
}

// Of returns the refusal for one partition of the verification, or nil.
func (v Verdict) Of(id fsm.PartitionID) *kerr.Error {
	if _, missing := slices.BinarySearchFunc(v.Missing, id, fsm.PartitionID.Compare); missing || len(v.Missing) == 0 {
		return v.Refusal
	}
	return nil
}

// VerifyRequest makes a Verification the request of a [machine.Call]. It is never encoded.
type VerifyRequest struct {
	kmsg.Request
	Verification
}

// VerifyResponse is the response to a VerifyRequest. It is never encoded.
type VerifyResponse struct {
	kmsg.Response
	Verdict
}

func (s *Transactions) receiveVerification(c *machine.Call, req *VerifyRequest) {
	w := waiter{call: c, producer: producer{req.ProducerID, req.ProducerEpoch}, adds: req.Add}
	w.partitions = make([]partition, len(req.Partitions))
	for i, id := range req.Partitions {
		topic, _ := s.image.Topic(id.Topic)
		var ok bool
		if w.partitions[i], ok = partitionOf(topic, id.Partition); !ok {
			s.refuse(c, kerr.UnknownTopicOrPartition)
			return
		}
	}
	s.enqueue(w)
}

// serveVerification serves a verification that adds nothing.
func (s *Transactions) serveVerification(e *entry) {
	st := e.status()
	if !s.admit(e, &st) {
		return
	}
	w := e.pop()
	verdict := Verdict{CoordinatorEpoch: s.cfg.CoordinatorEpoch}
	for _, p := range w.partitions {
		if !st.has(p) { // the status is not prepared, so it has partitions only if it is Ongoing
			verdict.Refusal, verdict.Missing = kerr.TransactionAbortable, append(verdict.Missing, p.id)
		}
	}
	slices.SortFunc(verdict.Missing, fsm.PartitionID.Compare)
	s.reply(w.call, &VerifyResponse{Verdict: verdict})
}
