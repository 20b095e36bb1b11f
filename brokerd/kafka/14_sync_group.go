package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// SyncGroup, key 14, versions 0 to 5: the group leader submits the assignments, and each member receives its own.
var syncGroupAPI = api{
	key:        14,
	advertised: versions(0, 5),
	served:     versions(0, 5),
	waits:      true,
	guard:      guard{groups: authorizer.Read},
	handle:     handled((*Server).syncGroup),
}

func (s *Server) syncGroup(ctx context.Context, c *call, req *kmsg.SyncGroupRequest) (kmsg.Response, error) {
	return s.groupRequest(ctx, c, req.Group, req), nil
}
