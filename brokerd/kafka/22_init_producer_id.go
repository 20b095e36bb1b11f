package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// InitProducerId, key 22, versions 0 to 5: issues an id, with producer epoch 0, to an idempotent producer.
//
// Ids come from blocks that the controller allocates, so they are unique in the cluster. A request to bump the epoch
// gets a new id, as in Kafka. If no block is available, the client gets COORDINATOR_LOAD_IN_PROGRESS and retries.
//
// A request with a transactional id goes to its coordinator, which fences the previous producer and aborts its
// transaction.
var initProducerIDAPI = api{
	key:        22,
	advertised: versions(0, 5),
	served:     versions(0, 5),
	waits:      true,
	guard:      guard{transactions: authorizer.Write, note: "without a transactional id: IdempotentWrite on the cluster, or Write on any topic"},
	handle:     handled((*Server).initProducerID),
}

// producerIDTimeout bounds the wait for a block of producer ids.
const producerIDTimeout = 10 * time.Second

func (s *Server) initProducerID(ctx context.Context, c *call, req *kmsg.InitProducerIDRequest) (kmsg.Response, error) {
	if id := req.TransactionalID; id != nil {
		if !c.authorizeTransaction(*id) {
			return transactionDenied(req), nil
		}
		return s.transactionRequest(ctx, c, *id, req)
	}
	resp := newResponse[*kmsg.InitProducerIDResponse](req)
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	switch {
	case !c.rights.AuthorizeIdempotentWrite():
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		return resp, nil
	case (req.ProducerID == -1) != (req.ProducerEpoch == -1):
		resp.ErrorCode = kerr.InvalidRequest.Code
		return resp, nil
	}
	ctx, cancel := context.WithTimeout(ctx, producerIDTimeout)
	defer cancel()
	id, err := s.producerIDs.next(ctx)
	if err != nil {
		s.limited.Warn("cannot allocate a producer id", "error", err)
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		return resp, nil
	}
	resp.ProducerID, resp.ProducerEpoch = id, 0
	return resp, nil
}
