package kafka

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// AddRaftVoter, key 80, version 0: adds an empty quorum node as a voter (KIP-853), like `skiff quorum add`. The response
// waits until the node votes. After REQUEST_TIMED_OUT the change may still be in progress.
var addRaftVoterAPI = api{
	key:        80,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	alters:     true,
	guard:      guardCluster(authorizer.Alter, denyAddRaftVoter),
	handle:     handled((*Server).addRaftVoter),
}

func (s *Server) addRaftVoter(ctx context.Context, c *call, req *kmsg.AddRaftVoterRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.AddRaftVoterResponse](req)
	if len(req.Listeners) == 0 {
		resp.ErrorCode, resp.ErrorMessage = kerr.InvalidRequest.Code, messageOf("the new voter needs a listener")
		return resp, nil
	}
	listener := req.Listeners[0] // a quorum node has only one
	resp.ErrorCode, resp.ErrorMessage = s.changeVoter(ctx, req.ClusterID, adminTimeout(req.TimeoutMillis), &quorumv1.ChangeQuorumRequest{
		Change: quorumv1.QuorumChange_QUORUM_CHANGE_ADD, NodeId: req.VoterID, DirectoryId: req.VoterDirectoryID[:],
		Address: net.JoinHostPort(listener.Host, strconv.Itoa(int(listener.Port))), Cause: c.requestContext("AddRaftVoter", 0).GetCause(),
	})
	return resp, nil
}

// changeVoter forwards a membership change and waits until it is done. ChangeQuorum is idempotent, but Kafka's clients
// expect an error if there is nothing to do.
func (s *Server) changeVoter(ctx context.Context, clusterID *string, timeout time.Duration, req *quorumv1.ChangeQuorumRequest) (code int16, message *string) {
	if own := s.config.Image().ClusterID(); clusterID != nil && *clusterID != own {
		return kerr.InconsistentClusterID.Code, messageOf(fmt.Sprintf("the request is for cluster %.64q, but this is cluster %q", *clusterID, own))
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	accepted, err := s.config.Controller.ChangeQuorum(ctx, req)
	switch repeated := accepted.GetDone() && !accepted.GetChanged(); {
	case err != nil:
		return s.code(err), messageOf(clientMessage(err))
	case repeated && req.GetChange() == quorumv1.QuorumChange_QUORUM_CHANGE_ADD:
		return kerr.DuplicateVoter.Code, messageOf(fmt.Sprintf("node %d is already a voter", req.GetNodeId()))
	case repeated:
		return kerr.VoterNotFound.Code, messageOf(fmt.Sprintf("node %d is not a voter", req.GetNodeId()))
	}
	if _, err := s.config.Controller.AwaitQuorumChange(ctx, req.GetNodeId(), accepted, nil); err != nil {
		return s.code(err), messageOf(clientMessage(err))
	}
	return 0, nil
}

func denyAddRaftVoter(_ *kmsg.AddRaftVoterRequest, resp *kmsg.AddRaftVoterResponse) {
	resp.ErrorCode, resp.ErrorMessage = clusterDenied()
}
