package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// DeleteGroups, key 42, versions 0 to 3: deletes empty groups and their committed offsets. The error message of
// version 3 stays null, because each error code has only one cause.
var deleteGroupsAPI = api{
	key:        42,
	advertised: versions(0, 3),
	served:     versions(0, 3),
	alters:     true,
	guard:      guard{groups: authorizer.Delete},
	handle:     handled((*Server).deleteGroups),
}

func (s *Server) deleteGroups(ctx context.Context, c *call, req *kmsg.DeleteGroupsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DeleteGroupsResponse](req)
	resp.Groups = []kmsg.DeleteGroupsResponseGroup{}
	for _, id := range req.Groups {
		one := *req
		one.Groups = []string{id}
		resp.Groups = append(resp.Groups, s.groupRequest(ctx, c, id, &one).(*kmsg.DeleteGroupsResponse).Groups...)
	}
	return resp, nil
}
