package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/quorum/client/quorumapi"
)

// DescribeQuorum, key 55, versions 0 to 2: describes the metadata quorum; see [quorumapi.DescribeQuorum].
var describeQuorumAPI = api{
	key:        55,
	advertised: versions(0, 2),
	served:     versions(0, 2),
	waits:      true,
	guard:      guardCluster(authorizer.Describe, denyDescribeQuorum),
	handle:     handled((*Server).describeQuorum),
}

func (s *Server) describeQuorum(ctx context.Context, _ *call, req *kmsg.DescribeQuorumRequest) (kmsg.Response, error) {
	return quorumapi.DescribeQuorum(ctx, s.config.Controller, s.config.Image(), req), nil
}

func denyDescribeQuorum(_ *kmsg.DescribeQuorumRequest, resp *kmsg.DescribeQuorumResponse) {
	resp.ErrorCode, resp.ErrorMessage = clusterDenied()
}
