package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// OffsetCommit, key 8, versions 1 to 10: stores a consumer's offsets. It responds once the in-sync replicas have them.
//
// The retention time of versions 2 to 4 is honored, as in Kafka. Offsets are stored with the topic id, so a re-created
// topic starts without any. Members of a KIP-848 group need version 9.
var offsetCommitAPI = api{
	key:        8,
	advertised: versions(1, 10),
	served:     versions(1, 10),
	waits:      true,
	guard:      guard{groups: authorizer.Read, topics: authorizer.Read},
	handle:     handled((*Server).offsetCommit),
}

// offsetTopicIDVersion is the first version of OffsetCommit and OffsetFetch that has topic ids instead of names.
const offsetTopicIDVersion = 10

// offsetCommit passes only existing partitions to the coordinator. An offset for a future partition would make
// consumers skip its first records.
func (s *Server) offsetCommit(ctx context.Context, c *call, req *kmsg.OffsetCommitRequest) (kmsg.Response, error) {
	if !c.authorizeGroup(req.Group) {
		return groupDenied(req), nil
	}
	img := s.config.Image()
	known, unknown, unknownID, denied := *req, *req, *req, *req
	known.Topics, unknown.Topics, unknownID.Topics, denied.Topics = nil, nil, nil, nil
	for _, t := range req.Topics {
		if req.Version >= offsetTopicIDVersion {
			if t.Topic = topicName(img, t.TopicID); t.Topic == "" {
				unknownID.Topics = append(unknownID.Topics, t)
				continue
			}
		}
		if !c.authorizeTopic(t.Topic) {
			denied.Topics = append(denied.Topics, t)
			continue
		}
		there, gone := committable(img, t)
		if len(there.Partitions) > 0 {
			known.Topics = append(known.Topics, there)
		}
		if len(gone.Partitions) > 0 {
			unknown.Topics = append(unknown.Topics, gone)
		}
	}
	resp := newResponse[*kmsg.OffsetCommitResponse](req)
	if len(known.Topics) > 0 || len(unknown.Topics)+len(unknownID.Topics)+len(denied.Topics) == 0 {
		resp = s.authorizedGroupRequest(ctx, c, req.Group, &known).(*kmsg.OffsetCommitResponse)
	}
	for _, t := range state.Refuse(&unknown, kerr.UnknownTopicOrPartition).(*kmsg.OffsetCommitResponse).Topics {
		i := slices.IndexFunc(resp.Topics, func(r kmsg.OffsetCommitResponseTopic) bool { return r.Topic == t.Topic })
		if i < 0 {
			resp.Topics = append(resp.Topics, t)
		} else {
			resp.Topics[i].Partitions = append(resp.Topics[i].Partitions, t.Partitions...)
		}
	}
	resp.Topics = append(resp.Topics,
		state.Refuse(&denied, kerr.TopicAuthorizationFailed).(*kmsg.OffsetCommitResponse).Topics...)
	resp.Topics = append(resp.Topics, state.Refuse(&unknownID, kerr.UnknownTopicID).(*kmsg.OffsetCommitResponse).Topics...)
	return resp, nil
}

// committable splits one topic of the request into existing and unknown partitions, and fills in the topic id.
func committable(img *fsm.Image, t kmsg.OffsetCommitRequestTopic) (there, gone kmsg.OffsetCommitRequestTopic) {
	there, gone = t, t
	there.Partitions, gone.Partitions = nil, nil
	topic, ok := img.TopicByName(t.Topic)
	if ok {
		there.TopicID = topic.ID()
	}
	for _, p := range t.Partitions {
		if ok && p.Partition >= 0 && p.Partition < topic.NumPartitions() {
			there.Partitions = append(there.Partitions, p)
		} else {
			gone.Partitions = append(gone.Partitions, p)
		}
	}
	return there, gone
}
