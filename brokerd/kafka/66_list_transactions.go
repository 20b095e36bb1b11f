package kafka

import (
	"context"
	"regexp/syntax"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ListTransactions, key 66, versions 0 to 2: returns an empty list, because Skiff has no transactions yet. It still
// validates the filters as Kafka does.
var listTransactionsAPI = api{
	key:        66,
	advertised: versions(0, 2),
	served:     versions(0, 2),
	guard:      guardNone("the list is always empty"),
	handle:     handled((*Server).listTransactions),
}

// transactionStates are the names of Kafka's TransactionState.
var transactionStates = []string{
	"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence",
}

func (s *Server) listTransactions(_ context.Context, _ *call, req *kmsg.ListTransactionsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.ListTransactionsResponse](req)
	resp.UnknownStateFilters, resp.TransactionStates = []string{}, []kmsg.ListTransactionsResponseTransactionState{}
	if req.TransactionalIDPattern != nil {
		// Only parse the pattern: compiling expands repetitions such as x{1000}.
		if _, err := syntax.Parse(*req.TransactionalIDPattern, syntax.Perl); err != nil {
			resp.ErrorCode = kerr.InvalidRegularExpression.Code
			return resp, nil
		}
	}
	for _, name := range req.StateFilters {
		if !slices.Contains(transactionStates, name) {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, name)
		}
	}
	return resp, nil
}
