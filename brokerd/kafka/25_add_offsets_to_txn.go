package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// AddOffsetsToTxn, key 25, versions 0 to 4: adds a group's partition of __consumer_offsets to a transaction. Only
// producers with the classic protocol send it.
//
// It creates that topic if necessary, because producers send it before they look for the group's coordinator.
var addOffsetsToTxnAPI = api{
	key:        25,
	advertised: versions(0, 4),
	served:     versions(0, 4),
	waits:      true,
	guard:      guard{transactions: authorizer.Write, groups: authorizer.Read},
	handle:     handled((*Server).addOffsetsToTxn),
}

func (s *Server) addOffsetsToTxn(ctx context.Context, c *call, req *kmsg.AddOffsetsToTxnRequest) (kmsg.Response, error) {
	switch {
	case !c.authorizeTransaction(req.TransactionalID):
		return transactionDenied(req), nil
	case !c.authorizeGroup(req.Group):
		return state.Refuse(req, kerr.GroupAuthorizationFailed), nil
	}
	s.createCoordinatorTopic(ctx, c, fsm.OffsetsTopic)
	return s.transactionRequest(ctx, c, req.TransactionalID, req)
}
