package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ListGroups, key 16, versions 0 to 5: lists the groups that this broker coordinates. Clients send it to every broker.
var listGroupsAPI = api{
	key:        16,
	advertised: versions(0, 5),
	served:     versions(0, 5),
	handle:     handled((*Server).listGroups),
}

func (s *Server) listGroups(ctx context.Context, _ *call, req *kmsg.ListGroupsRequest) (kmsg.Response, error) {
	return s.config.Groups.List(ctx, req), nil
}
