package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// OffsetFetch, key 9, versions 1 to 10: returns committed offsets.
//
// A partition without one gets offset -1, and the client applies auto.offset.reset. With RequireStable, a partition
// with pending offsets gets UNSTABLE_OFFSET_COMMIT. From version 9, a KIP-848 group checks the member epoch.
var offsetFetchAPI = api{
	key:        9,
	advertised: versions(1, 10),
	served:     versions(1, 10),
	guard:      guard{groups: authorizer.Describe, topics: authorizer.Describe},
	handle:     handled((*Server).offsetFetch),
}

const (
	// severalGroupsVersion is the first version of OffsetFetch that asks for several groups (KIP-709).
	severalGroupsVersion = 8
	// memberEpochVersion is the first version of OffsetFetch that names the member (KIP-848).
	memberEpochVersion = 9
)

// offsetFetch queries the coordinator for one group at a time. It converts older requests to the format of version 9.
func (s *Server) offsetFetch(ctx context.Context, c *call, req *kmsg.OffsetFetchRequest) (kmsg.Response, error) {
	if wantsAllOffsets(req) {
		if err := c.chargeListing(ctx); err != nil {
			return nil, err
		}
	}
	resp := newResponse[*kmsg.OffsetFetchResponse](req)
	if req.Version >= severalGroupsVersion {
		resp.Groups = []kmsg.OffsetFetchResponseGroup{}
		var seen repeats[string]
		for _, g := range req.Groups {
			if seen.skip(g.Group) {
				continue
			}
			resp.Groups = append(resp.Groups, s.fetchOffsets(ctx, c, req, g))
		}
		return resp, nil
	}
	asked := kmsg.OffsetFetchRequestGroup{Group: req.Group, MemberEpoch: -1}
	if req.Topics != nil || req.Version < 2 { // version 1 cannot request all topics
		asked.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	}
	for _, t := range req.Topics {
		asked.Topics = append(asked.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	found := s.fetchOffsets(ctx, c, req, asked)
	resp.ErrorCode = found.ErrorCode
	resp.Topics = []kmsg.OffsetFetchResponseTopic{}
	if found.ErrorCode != 0 && req.Version < 2 { // version 1 has no top-level error code
		found.Topics = refusedOffsets(asked, found.ErrorCode)
	}
	for _, t := range found.Topics {
		out := kmsg.NewOffsetFetchResponseTopic()
		out.Topic = t.Topic
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

// wantsAllOffsets reports whether the request has a null list of topics for a group.
func wantsAllOffsets(req *kmsg.OffsetFetchRequest) bool {
	if req.Version < severalGroupsVersion {
		return req.Topics == nil
	}
	return slices.ContainsFunc(req.Groups, func(g kmsg.OffsetFetchRequestGroup) bool { return g.Topics == nil })
}

// fetchOffsets fetches the offsets of one group of req.
func (s *Server) fetchOffsets(ctx context.Context, c *call, req *kmsg.OffsetFetchRequest, asked kmsg.OffsetFetchRequestGroup) kmsg.OffsetFetchResponseGroup {
	if !c.authorizeGroup(asked.Group) {
		return kmsg.OffsetFetchResponseGroup{Group: asked.Group, ErrorCode: kerr.GroupAuthorizationFailed.Code}
	}
	allowed := asked
	allowed.Topics = asked.Topics[:0:0] // stays nil, which requests all offsets, only if the client sent nil
	var denied, unknown kmsg.OffsetFetchRequestGroup
	img := s.config.Image()
	var seen repeats[fsm.PartitionID]
	for i := range asked.Topics {
		t := &asked.Topics[i]
		if req.Version >= offsetTopicIDVersion {
			if t.Topic = topicName(img, t.TopicID); t.Topic == "" {
				unknown.Topics = append(unknown.Topics, *t)
				continue
			}
		}
		if !c.authorizeTopic(t.Topic) {
			denied.Topics = append(denied.Topics, *t)
			continue
		}
		t.TopicID = topicID(img, t.Topic)
		t.Partitions = slices.DeleteFunc(t.Partitions, func(p int32) bool {
			return t.TopicID != fsm.UUID{} && seen.skip(fsm.PartitionID{Topic: t.TopicID, Partition: p})
		})
		allowed.Topics = append(allowed.Topics, *t)
	}
	one := kmsg.NewPtrOffsetFetchRequest()
	one.Version, one.RequireStable, one.Groups = memberEpochVersion, req.RequireStable, []kmsg.OffsetFetchRequestGroup{allowed}
	found := s.authorizedGroupRequest(ctx, c, asked.Group, one).(*kmsg.OffsetFetchResponse).Groups[0]
	if asked.Topics == nil {
		found.Topics = c.visibleOffsets(img, found.Topics)
	}
	if found.ErrorCode == 0 {
		found.Topics = append(found.Topics, refusedOffsets(denied, kerr.TopicAuthorizationFailed.Code)...)
		found.Topics = append(found.Topics, refusedOffsets(unknown, kerr.UnknownTopicID.Code)...)
	}
	return found
}

// visibleOffsets omits deleted and hidden topics from all offsets of a group. It adds the topic id to offsets that were
// stored without one.
func (c *call) visibleOffsets(img *fsm.Image, topics []kmsg.OffsetFetchResponseGroupTopic) []kmsg.OffsetFetchResponseGroupTopic {
	visible := topics[:0]
	for _, t := range topics {
		id := topicID(img, t.Topic)
		if !id.IsZero() && (t.TopicID == fsm.UUID{} || t.TopicID == id) &&
			c.rights.Visible(authorizer.Describe, authorizer.Topic(t.Topic)) {
			t.TopicID = id
			visible = append(visible, t)
		}
	}
	return visible
}

// refusedOffsets sets an error code on every requested partition.
func refusedOffsets(asked kmsg.OffsetFetchRequestGroup, code int16) []kmsg.OffsetFetchResponseGroupTopic {
	var topics []kmsg.OffsetFetchResponseGroupTopic
	for _, t := range asked.Topics {
		out := kmsg.NewOffsetFetchResponseGroupTopic()
		out.Topic, out.TopicID = t.Topic, t.TopicID
		for _, number := range t.Partitions {
			p := kmsg.NewOffsetFetchResponseGroupTopicPartition()
			p.Partition, p.Offset, p.Metadata, p.ErrorCode = number, -1, kmsg.StringPtr(""), code
			out.Partitions = append(out.Partitions, p)
		}
		topics = append(topics, out)
	}
	return topics
}
