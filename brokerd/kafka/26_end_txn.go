package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// EndTxn, key 26, versions 0 to 5: commits or aborts a transaction. It responds when the decision is replicated, which
// is before the partitions have their markers.
//
// Version 5 raises the producer epoch (KIP-890). A late request of an earlier version closes its connection (I28).
var endTxnAPI = api{
	key:        26,
	advertised: versions(0, 5),
	served:     versions(0, 5),
	waits:      true,
	guard:      guard{transactions: authorizer.Write},
	handle:     handled((*Server).endTxn),
}

func (s *Server) endTxn(ctx context.Context, c *call, req *kmsg.EndTxnRequest) (kmsg.Response, error) {
	if !c.authorizeTransaction(req.TransactionalID) {
		return transactionDenied(req), nil
	}
	return s.transactionRequest(ctx, c, req.TransactionalID, req)
}
