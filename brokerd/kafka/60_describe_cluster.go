package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeCluster, key 60, versions 0 to 2: returns the unfenced brokers on the request's listener. For the controller
// id, see adminBroker.
//
// Version 1 can request the controllers instead; as in Kafka, a broker rejects that with MISMATCHED_ENDPOINT_TYPE.
// Version 2 can include fenced brokers (KIP-1073).
var describeClusterAPI = api{
	key:        60,
	advertised: versions(0, 2),
	served:     versions(0, 2),
	guard:      guardNone("every client needs the addresses of the brokers"),
	handle:     handled((*Server).describeCluster),
}

// Endpoint types of DescribeCluster.
const (
	endpointBrokers     int8 = 1
	endpointControllers int8 = 2
)

func (s *Server) describeCluster(_ context.Context, c *call, req *kmsg.DescribeClusterRequest) (kmsg.Response, error) {
	img := s.config.Image()
	resp := newResponse[*kmsg.DescribeClusterResponse](req)
	if req.Version >= 1 && req.EndpointType != endpointBrokers {
		resp.ErrorCode = kerr.UnsupportedEndpointType.Code
		if req.EndpointType == endpointControllers {
			resp.ErrorCode = kerr.MismatchedEndpointType.Code
		}
		resp.ErrorMessage = kmsg.StringPtr("a broker can describe only broker endpoints")
		return resp, nil
	}
	resp.EndpointType = endpointBrokers
	resp.ClusterID = img.ClusterID()
	resp.ControllerID = s.adminBroker(img, c.listener)
	resp.Brokers = []kmsg.DescribeClusterResponseBroker{}
	for b := range img.Brokers() {
		l, ok := b.Listener(c.listener)
		if !ok || b.Fenced && !req.IncludeFencedBrokers {
			continue
		}
		m := kmsg.NewDescribeClusterResponseBroker()
		m.NodeID, m.Host, m.Port, m.Rack, m.IsFenced = b.ID, l.Host, int32(l.Port), rackOf(b), b.Fenced
		resp.Brokers = append(resp.Brokers, m)
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = c.clusterOperations()
	}
	return resp, nil
}
