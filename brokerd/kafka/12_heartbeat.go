package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// Heartbeat, key 12, versions 0 to 4: extends a member's session and notifies it of a rebalance.
var heartbeatAPI = api{
	key:        12,
	advertised: versions(0, 4),
	served:     versions(0, 4),
	guard:      guard{groups: authorizer.Read},
	handle:     handled((*Server).heartbeat),
}

func (s *Server) heartbeat(ctx context.Context, c *call, req *kmsg.HeartbeatRequest) (kmsg.Response, error) {
	return s.groupRequest(ctx, c, req.Group, req), nil
}
