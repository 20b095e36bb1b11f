package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// LeaveGroup, key 13, versions 0 to 5: removes members without waiting for their sessions to expire.
var leaveGroupAPI = api{
	key:        13,
	advertised: versions(0, 5),
	served:     versions(0, 5),
	waits:      true,
	guard:      guard{groups: authorizer.Read},
	handle:     handled((*Server).leaveGroup),
}

func (s *Server) leaveGroup(ctx context.Context, c *call, req *kmsg.LeaveGroupRequest) (kmsg.Response, error) {
	return s.groupRequest(ctx, c, req.Group, req), nil
}
