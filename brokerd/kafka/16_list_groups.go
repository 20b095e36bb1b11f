package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// ListGroups, key 16, versions 0 to 5: lists the groups that this broker coordinates. Clients send it to every broker.
var listGroupsAPI = api{
	key:        16,
	advertised: versions(0, 5),
	served:     versions(0, 5),
	listing:    true,
	guard:      guardInHandler("Describe on the cluster, or on each listed group"),
	handle:     handled((*Server).listGroups),
}

func (s *Server) listGroups(ctx context.Context, c *call, req *kmsg.ListGroupsRequest) (kmsg.Response, error) {
	resp := s.config.Groups.List(ctx, req)
	if !c.rights.Has(authorizer.Describe, authorizer.Cluster()) {
		resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool {
			return !c.rights.Visible(authorizer.Describe, authorizer.Group(g.Group))
		})
	}
	return resp, nil
}
