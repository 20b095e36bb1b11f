package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/wire"
)

// OffsetForLeaderEpoch, key 23, versions 2 to 4: returns the end offset of a leader epoch in the leader's log.
//
// Consumers use it to detect truncation (KIP-320), and followers to find where their log diverges (KIP-101). The
// response has the largest epoch that does not exceed the requested one. If no such epoch exists, epoch and offset are
// -1.
var offsetForLeaderEpochAPI = api{
	key:        23,
	advertised: versions(2, wire.ReplicaEpochVersion),
	served:     versions(2, wire.ReplicaEpochVersion),
	early:      true,
	guard:      guard{topics: authorizer.Describe, note: "ClusterAction also suffices"},
	handle:     handled((*Server).offsetForLeaderEpoch),
}

func (s *Server) offsetForLeaderEpoch(_ context.Context, c *call, req *kmsg.OffsetForLeaderEpochRequest) (kmsg.Response, error) {
	find := c.finder()
	find.asBroker = c.hasClusterAction()
	resp := newResponse[*kmsg.OffsetForLeaderEpochResponse](req)
	resp.Topics = make([]kmsg.OffsetForLeaderEpochResponseTopic, 0, len(req.Topics))
	for _, t := range req.Topics {
		out := kmsg.NewOffsetForLeaderEpochResponseTopic()
		out.Topic = t.Topic
		out.Partitions = make([]kmsg.OffsetForLeaderEpochResponseTopicPartition, 0, len(t.Partitions))
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, s.epochEnd(find, t.Topic, p))
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

func (s *Server) epochEnd(find finder, topic string, p kmsg.OffsetForLeaderEpochRequestTopicPartition) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	out := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
	out.Partition, out.LeaderEpoch, out.EndOffset = p.Partition, -1, -1
	id, code := find.byName(topic, p.Partition)
	if code != 0 {
		out.ErrorCode = code
		return out
	}
	end, err := s.config.Replicas.EpochEnd(id, p.CurrentLeaderEpoch, p.LeaderEpoch)
	if err != nil {
		out.ErrorCode = s.code(err)
		return out
	}
	out.LeaderEpoch, out.EndOffset = end.Epoch, end.EndOffset
	return out
}
