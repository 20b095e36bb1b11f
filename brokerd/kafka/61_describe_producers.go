package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// DescribeProducers, key 61, version 0: lists the idempotent producers of partitions (KIP-664). As in Kafka, any
// replica responds, not only the leader.
var describeProducersAPI = api{
	key:        61,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	listing:    true,
	guard:      guard{topics: authorizer.Read},
	handle:     handled((*Server).describeProducers),
}

func (s *Server) describeProducers(_ context.Context, c *call, req *kmsg.DescribeProducersRequest) (kmsg.Response, error) {
	find := c.finder()
	resp := newResponse[*kmsg.DescribeProducersResponse](req)
	var seen repeats[fsm.PartitionID]
	for _, t := range req.Topics {
		topic := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
		invalid := fsm.CheckTopicName(t.Topic) != nil
		for _, partition := range t.Partitions {
			id, code := find.byName(t.Topic, partition)
			if invalid {
				code = kerr.InvalidTopicException.Code
			}
			switch {
			case code == kerr.TopicAuthorizationFailed.Code:
				topic.Partitions = append(topic.Partitions, kmsg.DescribeProducersResponseTopicPartition{
					Partition: partition, ErrorCode: code, ErrorMessage: messageOf(notAuthorized),
				})
			case code != 0:
				topic.Partitions = append(topic.Partitions,
					kmsg.DescribeProducersResponseTopicPartition{Partition: partition, ErrorCode: code})
			case !seen.skip(id):
				topic.Partitions = append(topic.Partitions, s.activeProducers(id))
			}
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp, nil
}

func (s *Server) activeProducers(id fsm.PartitionID) kmsg.DescribeProducersResponseTopicPartition {
	producers, err := s.config.Replicas.Producers(id)
	out := kmsg.DescribeProducersResponseTopicPartition{Partition: id.Partition, ErrorCode: s.code(err)}
	for _, p := range producers {
		out.ActiveProducers = append(out.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
			ProducerID: p.ID, ProducerEpoch: int32(p.Epoch), LastSequence: p.LastSequence, LastTimestamp: p.LastTimestampMs,
			CoordinatorEpoch: p.CoordinatorEpoch, CurrentTxnStartOffset: p.TxnFirstOffset,
		})
	}
	return out
}
