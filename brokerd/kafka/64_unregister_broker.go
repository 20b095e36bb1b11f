package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// UnregisterBroker, key 64, version 0: removes a broker's registration. The request is forwarded to the active
// controller.
var unregisterBrokerAPI = api{
	key:        64,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	alters:     true,
	guard:      guardCluster(authorizer.Alter, denyUnregisterBroker),
	handle:     handled((*Server).unregisterBroker),
}

func (s *Server) unregisterBroker(ctx context.Context, c *call, req *kmsg.UnregisterBrokerRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.UnregisterBrokerResponse](req)
	ctx, cancel := context.WithTimeout(ctx, adminTimeoutDefault)
	defer cancel()
	forgotten, err := s.config.Controller.UnregisterBroker(ctx, &controllerv1.UnregisterBrokerRequest{
		Context: c.requestContext("UnregisterBroker", adminTimeoutDefault), BrokerId: req.BrokerID,
	})
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = s.code(err), messageOf(clientMessage(err))
		return resp, nil
	}
	s.awaitMetadata(ctx, forgotten.GetMetadataOffset())
	return resp, nil
}

func denyUnregisterBroker(_ *kmsg.UnregisterBrokerRequest, resp *kmsg.UnregisterBrokerResponse) {
	resp.ErrorCode, resp.ErrorMessage = clusterDenied()
}
