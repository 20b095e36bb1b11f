package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// JoinGroup, key 11, versions 0 to 9: joins or rejoins a group. It responds when the next generation starts. The
// protocol is in group/state/join.go.
var joinGroupAPI = api{
	key:        11,
	advertised: versions(0, 9),
	served:     versions(0, 9),
	waits:      true,
	guard:      guard{groups: authorizer.Read},
	handle:     handled((*Server).joinGroup),
}

func (s *Server) joinGroup(ctx context.Context, c *call, req *kmsg.JoinGroupRequest) (kmsg.Response, error) {
	return s.groupRequest(ctx, c, req.Group, req), nil
}
