package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeGroups, key 15, versions 0 to 6: returns the members of groups and their assignments.
//
// An unknown group is reported as Dead up to version 5, and as GROUP_ID_NOT_FOUND from version 6 (KIP-1043).
var describeGroupsAPI = api{
	key:        15,
	advertised: versions(0, 6),
	served:     versions(0, 6),
	handle:     handled((*Server).describeGroups),
}

// groupOperations are the authorized operations on a group. Without an authorizer, all are allowed.
const groupOperations int32 = opRead | opDelete | opDescribe | opDescribeConfigs | opAlterConfigs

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
	if req.IncludeAuthorizedOperations {
		for i := range resp.Groups {
			resp.Groups[i].AuthorizedOperations = groupOperations
		}
	}
	return resp, nil
}
