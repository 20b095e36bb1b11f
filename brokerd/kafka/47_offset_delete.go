package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

// OffsetDelete, key 47, version 0: deletes a group's committed offsets for topics that it does not subscribe to
// (KIP-496).
var offsetDeleteAPI = api{
	key:        47,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	alters:     true,
	guard:      guard{groups: authorizer.Delete, topics: authorizer.Read},
	handle:     handled((*Server).offsetDelete),
}

// offsetDelete passes only existing topics to the coordinator. Offsets of deleted topics are already hidden and will
// expire.
func (s *Server) offsetDelete(ctx context.Context, c *call, req *kmsg.OffsetDeleteRequest) (kmsg.Response, error) {
	if !c.authorizeGroup(req.Group) {
		return groupDenied(req), nil
	}
	img := s.config.Image()
	known := *req
	known.Topics = nil
	var failed []kmsg.OffsetDeleteResponseTopic
	for _, t := range req.Topics {
		switch {
		case !c.authorizeTopic(t.Topic):
			failed = append(failed, offsetsNotDeleted(t, kerr.TopicAuthorizationFailed))
		case topicID(img, t.Topic).IsZero():
			failed = append(failed, offsetsNotDeleted(t, kerr.UnknownTopicOrPartition))
		default:
			known.Topics = append(known.Topics, t)
		}
	}
	resp := s.authorizedGroupRequest(ctx, c, req.Group, &known).(*kmsg.OffsetDeleteResponse)
	if resp.ErrorCode == 0 {
		resp.Topics = append(resp.Topics, failed...)
	}
	return resp, nil
}

func offsetsNotDeleted(t kmsg.OffsetDeleteRequestTopic, err *kerr.Error) kmsg.OffsetDeleteResponseTopic {
	out := kmsg.OffsetDeleteResponseTopic{Topic: t.Topic}
	for _, p := range t.Partitions {
		out.Partitions = append(out.Partitions, kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition, ErrorCode: err.Code})
	}
	return out
}
