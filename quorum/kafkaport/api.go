package kafkaport

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client/quorumapi"
)

// api is a Kafka API that a quorum node serves.
type api struct {
	key      kmsg.Key
	versions wire.VersionRange
	// newRequest replaces kmsg.RequestForKey, which would link the codecs of all APIs into quorumd.
	newRequest func() kmsg.Request
}

var apis = []api{
	{kmsg.ApiVersions, wire.VersionRange{Max: 4}, func() kmsg.Request { return kmsg.NewPtrApiVersionsRequest() }},
	{kmsg.DescribeQuorum, wire.VersionRange{Max: 2}, func() kmsg.Request { return kmsg.NewPtrDescribeQuorumRequest() }},
	{kmsg.DescribeCluster, wire.VersionRange{Max: 2}, func() kmsg.Request { return kmsg.NewPtrDescribeClusterRequest() }},
	{kmsg.AddRaftVoter, wire.VersionRange{}, func() kmsg.Request { return kmsg.NewPtrAddRaftVoterRequest() }},
	{kmsg.RemoveRaftVoter, wire.VersionRange{}, func() kmsg.Request { return kmsg.NewPtrRemoveRaftVoterRequest() }},
}

func findAPI(key int16) (api, bool) {
	for _, a := range apis {
		if a.key.Int16() == key {
			return a, true
		}
	}
	return api{}, false
}

// handle answers a request of one of the apis.
func (s *Server) handle(ctx context.Context, from net.Addr, req kmsg.Request) kmsg.Response {
	switch req := req.(type) {
	case *kmsg.ApiVersionsRequest:
		resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
		resp.ApiKeys = advertised()
		quorumapi.AddFeatures(resp, s.Image())
		return resp
	case *kmsg.DescribeQuorumRequest:
		if err := s.authorizeDescribe(ctx, from); err != nil {
			resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
			resp.ErrorCode, resp.ErrorMessage = s.kafkaError(err)
			return resp
		}
		return quorumapi.DescribeQuorum(ctx, s.Quorum, s.Image(), req)
	case *kmsg.DescribeClusterRequest:
		return s.describeCluster(ctx, from, req)
	case *kmsg.AddRaftVoterRequest:
		resp := req.ResponseKind().(*kmsg.AddRaftVoterResponse)
		resp.ErrorCode, resp.ErrorMessage = s.changeVoters(ctx, from, func(v quorumapi.Voters) error { return v.Add(ctx, req) })
		return resp
	case *kmsg.RemoveRaftVoterRequest:
		resp := req.ResponseKind().(*kmsg.RemoveRaftVoterResponse)
		resp.ErrorCode, resp.ErrorMessage = s.changeVoters(ctx, from, func(v quorumapi.Voters) error { return v.Remove(ctx, req) })
		return resp
	}
	panic(fmt.Sprintf("%T is in apis, but has no handler", req))
}

func (s *Server) authorizeDescribe(ctx context.Context, from net.Addr) error {
	return s.Authorize(ctx, from, quorumv1.QuorumService_Status_FullMethodName, nil)
}

// changeVoters runs change if the caller may change the quorum, and returns the result as a Kafka error.
func (s *Server) changeVoters(ctx context.Context, from net.Addr, change func(quorumapi.Voters) error) (code int16, message *string) {
	// With TLS, Authorize writes the principal of the certificate into the cause, and a broker's id into forwarded_by.
	checked := &quorumv1.ChangeQuorumRequest{Cause: &metadatav1.Cause{ClientAddress: from.String()}}
	err := s.Authorize(ctx, from, quorumv1.QuorumService_ChangeQuorum_FullMethodName, checked)
	if err == nil {
		err = change(quorumapi.Voters{Quorum: s.Quorum, ClusterID: s.Image().ClusterID(), Cause: checked.GetCause(), ForwardedBy: checked.GetForwardedBy()})
	}
	return s.kafkaError(err)
}

func advertised() []kmsg.ApiVersionsResponseApiKey {
	keys := make([]kmsg.ApiVersionsResponseApiKey, len(apis))
	for i, a := range apis {
		keys[i] = kmsg.ApiVersionsResponseApiKey{ApiKey: a.key.Int16(), MinVersion: a.versions.Min, MaxVersion: a.versions.Max}
	}
	return keys
}

// unsupportedAPIVersions returns the response to an ApiVersions request of an unknown version. It has version 0 and the
// full list, so that the client can retry (KIP-511).
func unsupportedAPIVersions() kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.ErrorCode, resp.ApiKeys = kerr.UnsupportedVersion.Code, advertised()
	return resp
}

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
