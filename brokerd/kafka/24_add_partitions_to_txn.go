package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// AddPartitionsToTxn, key 24, versions 0 to 5: adds partitions to a transaction, all or none.
//
// Producers send versions 0 to 3, and only with the classic protocol. Versions 4 and 5 come from partition leaders,
// which verify the batches of several transactions with one request (KIP-890).
var addPartitionsToTxnAPI = api{
	key:        24,
	advertised: versions(0, 5),
	served:     versions(0, 5),
	waits:      true,
	guard:      guard{transactions: authorizer.Write, topics: authorizer.Write, note: "brokers need ClusterAction instead"},
	handle:     handled((*Server).addPartitionsToTxn),
}

// verificationVersion is the first version of AddPartitionsToTxn that only brokers send.
const verificationVersion = 4

func (s *Server) addPartitionsToTxn(ctx context.Context, c *call, req *kmsg.AddPartitionsToTxnRequest) (kmsg.Response, error) {
	if req.Version >= verificationVersion {
		if !c.authorizeBroker() {
			resp := newResponse[*kmsg.AddPartitionsToTxnResponse](req)
			resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
			return resp, nil
		}
		return s.config.Verifier.Serve(ctx, req), nil
	}
	if !c.authorizeTransaction(req.TransactionalID) {
		return transactionDenied(req), nil
	}
	find, resp, refused := c.finder(), state.Refuse(req,
		kerr.OperationNotAttempted).(*kmsg.AddPartitionsToTxnResponse), false
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			_, code := find.byName(t.Topic, p.Partition)
			if fsm.IsInternalTopic(t.Topic) {
				code = kerr.TopicAuthorizationFailed.Code
			}
			if code != 0 {
				t.Partitions[i].ErrorCode, refused = code, true
			}
		}
	}
	if refused {
		return resp, nil
	}
	return s.transactionRequest(ctx, c, req.TransactionalID, req)
}
