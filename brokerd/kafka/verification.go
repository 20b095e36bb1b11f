package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/txn/state"
)

const (
	// abortableProduceVersion is the first version with TRANSACTION_ABORTABLE.
	abortableProduceVersion = 11
	// addingProduceVersion is the first version that adds its partitions to the transaction (KIP-890).
	addingProduceVersion = 12
	// verifyAttempts bounds how often a batch is verified. It needs another attempt only if a marker or a leader change
	// has come between the verification and the append.
	verifyAttempts = 3
)

// checkTransaction checks the right to a request's transactional batches, and that they have one producer.
func (c *call) checkTransaction(req *kmsg.ProduceRequest, partitions []*produced) (code int16, message string) {
	var first *produced
	for _, p := range partitions {
		switch {
		case !p.header.IsTransactional():
		case first != nil:
			if p.header.ProducerID != first.header.ProducerID || p.header.ProducerEpoch != first.header.ProducerEpoch {
				return kerr.InvalidProducerIDMapping.Code, "the transactional batches of the request have different producer ids or epochs"
			}
		case req.TransactionID == nil:
			return kerr.TransactionalIDAuthorizationFailed.Code, "the request has a transactional batch, but no transactional id"
		default:
			if !c.authorizeTransaction(*req.TransactionID) {
				return kerr.TransactionalIDAuthorizationFailed.Code, "" // as in Kafka
			}
			first = p
		}
	}
	return 0, ""
}

// appendTransactional verifies and appends the batches of a transaction (I27). It runs on the connection's goroutine,
// so a later request cannot overtake a batch that waits for the coordinator.
func (s *Server) appendTransactional(ctx context.Context, c *call, req *kmsg.ProduceRequest, partitions []*produced) {
	deadline := time.Now().Add(verifyTimeout)
	for attempt := 1; len(partitions) > 0; attempt++ {
		if unverified := s.beginVerifications(req, partitions); len(unverified) > 0 {
			begun := time.Now()
			limited, cancel := context.WithDeadline(ctx, deadline)
			s.verifyBatches(limited, req, unverified)
			cancel()
			c.conn.usage.excludeWait(begun)
		}
		var again []*produced
		for _, p := range partitions {
			if p.out.ErrorCode != 0 {
				continue
			}
			switch err := s.appendOne(req, p); {
			case errors.Is(err, partlog.ErrUnverified) && attempt < verifyAttempts:
				again = append(again, p)
			case err != nil:
				s.failAppend(req, p, err)
			}
		}
		partitions = again
	}
}

// beginVerifications returns the batches that would open their transaction in a partition.
func (s *Server) beginVerifications(req *kmsg.ProduceRequest, partitions []*produced) (unverified []*produced) {
	for _, p := range partitions {
		var err error
		p.verification, err = s.config.Replicas.BeginVerification(p.id, partlog.TxnWrite{
			ProducerID: p.header.ProducerID, ProducerEpoch: p.header.ProducerEpoch,
			BaseSequence: p.header.BaseSequence, TV2: req.Version >= addingProduceVersion,
		})
		if err != nil {
			s.failAppend(req, p, err)
		} else if p.verification.Needed() {
			unverified = append(unverified, p)
		}
	}
	return unverified
}

// verifyBatches asks the coordinator once for all batches, and confirms or fails each. Clients retry
// NOT_ENOUGH_REPLICAS without new metadata, and old ones would give up at a coordinator's error.
func (s *Server) verifyBatches(ctx context.Context, req *kmsg.ProduceRequest, partitions []*produced) {
	h := partitions[0].header
	q := state.Verification{TransactionalID: *req.TransactionID, ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch, Add: req.Version >= addingProduceVersion}
	for _, p := range partitions {
		q.Partitions = append(q.Partitions, p.id)
	}
	verdict := s.config.Verifier.Verify(ctx, q)
	for _, p := range partitions {
		refusal := verdict.Of(p.id)
		switch final := finalRefusal(refusal, req.Version >= abortableProduceVersion); {
		case refusal == nil:
			p.verification = p.verification.Confirmed(verdict.CoordinatorEpoch)
		case final == nil:
			p.fail(kerr.NotEnoughReplicas.Code, "cannot verify the transaction with its coordinator: "+refusal.Message)
		case refusal == kerr.TransactionAbortable:
			p.fail(final.Code, "the partition is not part of the producer's transaction, and could not be added to it")
		default:
			p.fail(final.Code, "the transaction's coordinator refused the batch: "+refusal.Message)
		}
	}
}
