package kafka

import (
	"context"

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

// offsetDelete passes only existing partitions to the coordinator. Offsets of deleted topics are already hidden and
// will expire.
func (s *Server) offsetDelete(ctx context.Context, c *call, req *kmsg.OffsetDeleteRequest) (kmsg.Response, error) {
	if !c.authorizeGroup(req.Group) {
		return groupDenied(req), nil
	}
	find := finder{img: s.config.Image(), call: c}
	known := *req
	known.Topics = nil
	var failed []kmsg.OffsetDeleteResponseTopic
	for _, t := range req.Topics {
		found, missing := kmsg.OffsetDeleteRequestTopic{Topic: t.Topic}, kmsg.OffsetDeleteResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			if _, code := find.byName(t.Topic, p.Partition); code != 0 {
				missing.Partitions = append(missing.Partitions,
					kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
			} else {
				found.Partitions = append(found.Partitions, p)
			}
		}
		if len(found.Partitions) > 0 {
			known.Topics = append(known.Topics, found)
		}
		failed = append(failed, missing)
	}
	resp := s.authorizedGroupRequest(ctx, c, req.Group, &known).(*kmsg.OffsetDeleteResponse)
	if resp.ErrorCode == 0 {
		resp.Topics = mergeOffsetDeletes(append(resp.Topics, failed...))
	}
	return resp, nil
}

// mergeOffsetDeletes joins the entries of each topic, because Java's client reads only one.
func mergeOffsetDeletes(topics []kmsg.OffsetDeleteResponseTopic) (merged []kmsg.OffsetDeleteResponseTopic) {
	index := map[string]int{}
	for _, t := range topics {
		if i, ok := index[t.Topic]; ok {
			merged[i].Partitions = append(merged[i].Partitions, t.Partitions...)
		} else {
			index[t.Topic], merged = len(merged), append(merged, t)
		}
	}
	return merged
}
