package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// verifyTimeout bounds the verification of a request. A Produce request holds its records in memory meanwhile.
const verifyTimeout = time.Second

// errLateRequest closes the connection of a request that a coordinator has not executed (I28). A client that is still
// waiting connects again and retries.
var errLateRequest = errors.New("its producer has used a newer connection, or has closed this one")

// authorizeTransaction reports whether the guard's operation is allowed on a transactional id.
func (c *call) authorizeTransaction(id string) bool {
	c.frame.subject.transactionalID = id
	return c.rights.Authorize(c.guard.transactions, authorizer.TransactionalID(id))
}

// transactionRequest passes a request to the transaction coordinator. The caller has called authorizeTransaction.
func (s *Server) transactionRequest(ctx context.Context, c *call, id string, req kmsg.Request) (kmsg.Response, error) {
	resp := s.config.Transactions.Handle(ctx, id,
		machine.Call{Request: req, Connection: c.conn.number, SentAfter: c.conn.sentAfter})
	c.conn.sentAfter = time.Now()
	if resp == nil {
		return nil, fmt.Errorf("transactional id %.200q: %w", id, errLateRequest)
	}
	return resp, nil
}

func transactionDenied(req kmsg.Request) kmsg.Response {
	return state.Refuse(req, kerr.TransactionalIDAuthorizationFailed)
}

// finalRefusal translates a coordinator's refusal of a verification for the producer. It returns nil if the producer
// should retry. abortable says whether the producer's version has TRANSACTION_ABORTABLE (KIP-890).
func finalRefusal(refusal *kerr.Error, abortable bool) *kerr.Error {
	switch refusal {
	case kerr.ProducerFenced:
		return kerr.InvalidProducerEpoch
	case kerr.InvalidProducerIDMapping, kerr.InvalidRequest:
		return refusal
	case kerr.TransactionAbortable:
		if abortable {
			return refusal
		}
		return kerr.InvalidTxnState
	default:
		return nil
	}
}

// NextProducerID returns a producer id that is unique in the cluster. It waits for the controller if necessary.
func (s *Server) NextProducerID(ctx context.Context) (int64, error) { return s.producerIDs.next(ctx) }
