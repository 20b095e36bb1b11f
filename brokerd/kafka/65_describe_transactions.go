package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// DescribeTransactions, key 65, version 0: describes transactional ids that this broker coordinates. It leaves out the
// topics that the client may not describe.
var describeTransactionsAPI = api{
	key:        65,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	listing:    true,
	guard:      guardInHandler("Describe on each transactional id"),
	handle:     handled((*Server).describeTransactions),
}

func (s *Server) describeTransactions(ctx context.Context, c *call, req *kmsg.DescribeTransactionsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DescribeTransactionsResponse](req)
	var asked repeats[string]
	for _, id := range req.TransactionalIDs {
		if asked.skip(id) {
			continue
		}
		one := &kmsg.DescribeTransactionsRequest{Version: req.Version, TransactionalIDs: []string{id}}
		var described kmsg.Response
		if c.rights.Authorize(authorizer.Describe, authorizer.TransactionalID(id)) {
			described = s.config.Transactions.Handle(ctx, id, machine.Call{Request: one})
		} else {
			described = state.Refuse(one, kerr.TransactionalIDAuthorizationFailed)
		}
		t := described.(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
		t.Topics = slices.DeleteFunc(t.Topics, func(t kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
			return !c.rights.Visible(authorizer.Describe, authorizer.Topic(t.Topic))
		})
		resp.TransactionStates = append(resp.TransactionStates, t)
	}
	return resp, nil
}
