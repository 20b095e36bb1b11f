package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// RemoveRaftVoter, key 81, version 0: removes a voter; see [quorumapi.Voters.Remove].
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
	if err := s.voters(c, "RemoveRaftVoter").Remove(ctx, req); err != nil {
		resp.ErrorCode, resp.ErrorMessage = s.code(err), messageOf(clientMessage(err))
	}
	return resp, nil
}

func denyRemoveRaftVoter(_ *kmsg.RemoveRaftVoterRequest, resp *kmsg.RemoveRaftVoterResponse) {
	resp.ErrorCode, resp.ErrorMessage = clusterDenied()
}
