package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// RemoveRaftVoter, key 81, version 0: removes a voter (KIP-853), like `skiff quorum remove --accept-no-margin`. A
// removal that would stop the quorum fails with INVALID_REQUEST.
var removeRaftVoterAPI = api{
	key:        81,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	alters:     true,
	guard:      guardCluster(authorizer.Alter, denyRemoveRaftVoter),
	handle:     handled((*Server).removeRaftVoter),
}

func (s *Server) removeRaftVoter(ctx context.Context, c *call, req *kmsg.RemoveRaftVoterRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.RemoveRaftVoterResponse](req)
	resp.ErrorCode, resp.ErrorMessage = s.changeVoter(ctx, req.ClusterID, adminTimeoutDefault, &quorumv1.ChangeQuorumRequest{
		Change: quorumv1.QuorumChange_QUORUM_CHANGE_REMOVE, NodeId: req.VoterID, DirectoryId: req.VoterDirectoryID[:],
		AcceptNoMargin: true, Cause: c.requestContext("RemoveRaftVoter", 0).GetCause(),
	})
	return resp, nil
}

func denyRemoveRaftVoter(_ *kmsg.RemoveRaftVoterRequest, resp *kmsg.RemoveRaftVoterResponse) {
	resp.ErrorCode, resp.ErrorMessage = clusterDenied()
}
