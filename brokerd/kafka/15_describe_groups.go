package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeGroups, key 15, versions 0 to 6: the members of groups, and what they were assigned.
//
// A group that there is not is Dead below version 6, and GROUP_ID_NOT_FOUND from then on (KIP-1043).
var describeGroupsAPI = api{
	key:        15,
	advertised: versions(0, 6),
	served:     versions(0, 6),
	handle:     handled((*Server).describeGroups),
}

// groupOperations is what everybody may do with a group while there are no ACLs.
const groupOperations int32 = opRead | opDelete | opDescribe | opDescribeConfigs | opAlterConfigs

// describeGroups asks about one group after the other.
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
