package kafkaport

import (
	"context"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Endpoint types of DescribeCluster (KIP-919).
const (
	endpointBrokers     int8 = 1
	endpointControllers int8 = 2
)

// describeCluster lists the members of the quorum, and names the leader as the controller. The controller id is -1
// during an election, and the client then retries.
func (s *Server) describeCluster(ctx context.Context, from net.Addr, req *kmsg.DescribeClusterRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	if err := s.authorizeDescribe(ctx, from); err != nil {
		resp.ErrorCode, resp.ErrorMessage = s.kafkaError(err)
		return resp
	}
	if req.EndpointType != endpointControllers {
		resp.ErrorCode = wrongEndpointCode(req)
		resp.ErrorMessage = kmsg.StringPtr("this is a quorum node, which describes only controller endpoints; use --bootstrap-controller, or the address of a broker")
		return resp
	}
	status := s.Status()
	resp.EndpointType, resp.ClusterID, resp.ControllerID = endpointControllers, s.Image().ClusterID(), status.GetLeaderId()
	resp.Brokers = endpoints(status)
	return resp
}

func wrongEndpointCode(req *kmsg.DescribeClusterRequest) int16 {
	switch {
	case req.Version == 0: // its clients do not know the other two codes
		return kerr.InvalidRequest.Code
	case req.EndpointType == endpointBrokers:
		return kerr.MismatchedEndpointType.Code
	}
	return kerr.UnsupportedEndpointType.Code
}

// endpoints returns one address for each node id. An id has two members during a replacement. The leader comes first,
// so that its id always leads to it.
func endpoints(status *quorumv1.StatusResponse) []kmsg.DescribeClusterResponseBroker {
	leader := &quorumv1.Voter{NodeId: status.GetLeaderId(), Address: status.GetActiveController()}
	var list []kmsg.DescribeClusterResponseBroker
	for _, member := range slices.Concat([]*quorumv1.Voter{leader}, status.GetVoters(), status.GetLearners()) {
		host, text, invalid := net.SplitHostPort(member.GetAddress())
		port, err := strconv.ParseUint(text, 10, 16)
		listed := slices.ContainsFunc(list, func(b kmsg.DescribeClusterResponseBroker) bool { return b.NodeID == member.GetNodeId() })
		if invalid == nil && err == nil && !listed {
			list = append(list, kmsg.DescribeClusterResponseBroker{NodeID: member.GetNodeId(), Host: host, Port: int32(port)})
		}
	}
	return list
}
