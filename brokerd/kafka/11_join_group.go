package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// JoinGroup, key 11, versions 0 to 9: a client becomes a member of a group, or a member asks for a rebalance. It is answered when the group has
// its next generation; brokerd/group/state tells how that comes about.
var joinGroupAPI = api{
	key:        11,
	advertised: versions(0, 9),
	served:     versions(0, 9),
	handle:     handled((*Server).joinGroup),
}

// joinGroup asks the coordinator.
func (s *Server) joinGroup(ctx context.Context, c *call, req *kmsg.JoinGroupRequest) (kmsg.Response, error) {
	return s.groupRequest(ctx, c, req.Group, req), nil
}
