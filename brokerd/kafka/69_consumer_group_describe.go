package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// ConsumerGroupDescribe, key 69, versions 0 and 1: returns the members of KIP-848 groups, with their assignments and
// targets.
//
// A classic group gets GROUP_ID_NOT_FOUND. After that error or UNSUPPORTED_VERSION, clients send DescribeGroups.
var consumerGroupDescribeAPI = api{
	key:        69,
	advertised: versions(0, 1),
	served:     versions(0, 1),
	listing:    true,
	guard:      guard{groups: authorizer.Describe, topics: authorizer.Describe},
	handle:     handled((*Server).consumerGroupDescribe),
}

func (s *Server) consumerGroupDescribe(ctx context.Context, c *call, req *kmsg.ConsumerGroupDescribeRequest) (kmsg.Response, error) {
	if !s.config.Groups.ServesConsumers() {
		return state.Refuse(req, kerr.UnsupportedVersion), nil
	}
	resp := newResponse[*kmsg.ConsumerGroupDescribeResponse](req)
	var seen repeats[string]
	for _, id := range req.Groups {
		if seen.skip(id) {
			continue
		}
		one := *req
		one.Groups = []string{id}
		g := s.groupRequest(ctx, c, id, &one).(*kmsg.ConsumerGroupDescribeResponse).Groups[0]
		if !c.authorizeAssignments(g) {
			g = state.Refuse(&one, kerr.TopicAuthorizationFailed).(*kmsg.ConsumerGroupDescribeResponse).Groups[0]
			g.ErrorMessage = kmsg.StringPtr(notAuthorized)
		}
		if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
			g.AuthorizedOperations = int32(c.rights.Operations(authorizer.Group(id)))
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp, nil
}

// authorizeAssignments checks the guard's operation on every topic that is assigned in a group.
func (c *call) authorizeAssignments(g kmsg.ConsumerGroupDescribeResponseGroup) bool {
	allowed := map[string]bool{}
	for _, m := range g.Members {
		for _, a := range []kmsg.Assignment{m.Assignment, m.TargetAssignment} {
			for _, t := range a.TopicPartitions {
				if !allowed[t.Topic] && !c.authorizeTopic(t.Topic) {
					return false
				}
				allowed[t.Topic] = true
			}
		}
	}
	return true
}
