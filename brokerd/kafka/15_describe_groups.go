package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// DescribeGroups, key 15, versions 0 to 6: returns the members of groups and their assignments.
//
// An unknown group is reported as Dead up to version 5, and as GROUP_ID_NOT_FOUND from version 6 (KIP-1043).
var describeGroupsAPI = api{
	key:        15,
	advertised: versions(0, 6),
	served:     versions(0, 6),
	listing:    true,
	guard:      guard{groups: authorizer.Describe},
	handle:     handled((*Server).describeGroups),
}

func (s *Server) describeGroups(ctx context.Context, c *call, req *kmsg.DescribeGroupsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DescribeGroupsResponse](req)
	resp.Groups = []kmsg.DescribeGroupsResponseGroup{}
	var seen repeats[string]
	for _, id := range req.Groups {
		if seen.skip(id) {
			continue
		}
		one := *req
		one.Groups = []string{id}
		resp.Groups = append(resp.Groups, s.groupRequest(ctx, c, id, &one).(*kmsg.DescribeGroupsResponse).Groups...)
	}
	for i, g := range resp.Groups {
		if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
			resp.Groups[i].AuthorizedOperations = int32(c.rights.Operations(authorizer.Group(g.Group)))
		}
	}
	return resp, nil
}
