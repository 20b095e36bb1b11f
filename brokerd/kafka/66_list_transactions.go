package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// ListTransactions, key 66, versions 0 to 2: lists the transactional ids that this broker coordinates and the client
// may describe. The pattern of version 2 has RE2's syntax, as in Kafka.
var listTransactionsAPI = api{
	key:        66,
	advertised: versions(0, 2),
	served:     versions(0, 2),
	listing:    true,
	guard:      guardInHandler("Describe on each transactional id"),
	handle:     handled((*Server).listTransactions),
}

func (s *Server) listTransactions(ctx context.Context, c *call, req *kmsg.ListTransactionsRequest) (kmsg.Response, error) {
	visible := func(id string) bool { return c.rights.Visible(authorizer.Describe, authorizer.TransactionalID(id)) }
	return s.config.Transactions.List(ctx, req, visible), nil
}
