package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// DescribeTransactions, key 65, version 0: returns TRANSACTIONAL_ID_NOT_FOUND for every id, because Skiff has no
// transactions yet.
var describeTransactionsAPI = api{
	key:        65,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	guard:      guardInHandler("Describe on each transactional id"),
	handle:     handled((*Server).describeTransactions),
}

func (s *Server) describeTransactions(_ context.Context, c *call, req *kmsg.DescribeTransactionsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DescribeTransactionsResponse](req)
	resp.TransactionStates = make([]kmsg.DescribeTransactionsResponseTransactionState, 0, len(req.TransactionalIDs))
	for _, id := range req.TransactionalIDs {
		state := kmsg.NewDescribeTransactionsResponseTransactionState()
		state.TransactionalID, state.ErrorCode = id, kerr.TransactionalIDNotFound.Code
		if !c.rights.Authorize(authorizer.Describe, authorizer.TransactionalID(id)) {
			state.ErrorCode = kerr.TransactionalIDAuthorizationFailed.Code
		} else if id == "" {
			state.ErrorCode = kerr.InvalidRequest.Code
		}
		state.Topics = []kmsg.DescribeTransactionsResponseTransactionStateTopic{}
		resp.TransactionStates = append(resp.TransactionStates, state)
	}
	return resp, nil
}
