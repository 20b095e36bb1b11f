package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeTransactions, key 65, version 0: returns TRANSACTIONAL_ID_NOT_FOUND for every id, because Skiff has no
// transactions yet.
var describeTransactionsAPI = api{
	key:        65,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	handle:     handled((*Server).describeTransactions),
}

func (s *Server) describeTransactions(_ context.Context, _ *call, req *kmsg.DescribeTransactionsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DescribeTransactionsResponse](req)
	resp.TransactionStates = make([]kmsg.DescribeTransactionsResponseTransactionState, 0, len(req.TransactionalIDs))
	for _, id := range req.TransactionalIDs {
		state := kmsg.NewDescribeTransactionsResponseTransactionState()
		state.TransactionalID, state.ErrorCode = id, kerr.TransactionalIDNotFound.Code
		if id == "" {
			state.ErrorCode = kerr.InvalidRequest.Code
		}
		state.Topics = []kmsg.DescribeTransactionsResponseTransactionStateTopic{}
		resp.TransactionStates = append(resp.TransactionStates, state)
	}
	return resp, nil
}
