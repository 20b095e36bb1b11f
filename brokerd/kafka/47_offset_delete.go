package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
)

// OffsetDelete, key 47, version 0: deletes a group's committed offsets for topics that it does not subscribe to
// (KIP-496).
var offsetDeleteAPI = api{
	key:        47,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	alters:     true,
	handle:     handled((*Server).offsetDelete),
}

// offsetDelete passes only existing topics to the coordinator. Offsets of deleted topics are already hidden and will
// expire.
func (s *Server) offsetDelete(ctx context.Context, c *call, req *kmsg.OffsetDeleteRequest) (kmsg.Response, error) {
	img := s.config.Image()
	unknown := func(t kmsg.OffsetDeleteRequestTopic) bool { return topicID(img, t.Topic) == fsm.UUID{} }
	known := *req
	known.Topics = slices.DeleteFunc(slices.Clone(req.Topics), unknown)
	resp := s.groupRequest(ctx, c, req.Group, &known).(*kmsg.OffsetDeleteResponse)
	if resp.ErrorCode != 0 {
		return resp, nil
	}
	for _, t := range req.Topics {
		if !unknown(t) {
			continue
		}
		out := kmsg.NewOffsetDeleteResponseTopic()
		out.Topic = t.Topic
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition, ErrorCode: kerr.UnknownTopicOrPartition.Code})
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}
