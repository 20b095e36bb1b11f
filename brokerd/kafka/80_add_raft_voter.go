package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/quorum/client/quorumapi"
)

// AddRaftVoter, key 80, version 0: adds an empty quorum node as a voter; see [quorumapi.Voters.Add].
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
	if err := s.voters(c, "AddRaftVoter").Add(ctx, req); err != nil {
		resp.ErrorCode, resp.ErrorMessage = s.code(err), messageOf(clientMessage(err))
	}
	return resp, nil
}

func (s *Server) voters(c *call, kind string) quorumapi.Voters {
	rc := c.requestContext(kind, 0)
	return quorumapi.Voters{Quorum: s.config.Controller, ClusterID: s.config.Image().ClusterID(), Cause: rc.GetCause(), ForwardedBy: rc.GetForwardedBy()}
}

func denyAddRaftVoter(_ *kmsg.AddRaftVoterRequest, resp *kmsg.AddRaftVoterResponse) {
	resp.ErrorCode, resp.ErrorMessage = clusterDenied()
}
