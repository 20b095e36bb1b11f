package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Heartbeat, key 12, versions 0 to 4: a member is there, and hears of a rebalance.
var heartbeatAPI = api{
	key:        12,
	advertised: versions(0, 4),
	served:     versions(0, 4),
	handle:     handled((*Server).heartbeat),
}

// heartbeat asks the coordinator.
func (s *Server) heartbeat(ctx context.Context, c *call, req *kmsg.HeartbeatRequest) (kmsg.Response, error) {
	return s.groupRequest(ctx, c, req.Group, req), nil
}
