package viabroker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// CreateTopics sends Kafka's CreateTopics, which can validate. It does not support assignments.
func (b Client) CreateTopics(
	ctx context.Context, in *controllerv1.CreateTopicsRequest,
) (*controllerv1.CreateTopicsResponse, error) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.ValidateOnly = in.GetValidateOnly()
	for _, t := range in.GetTopics() {
		topic := kmsg.CreateTopicsRequestTopic{
			Topic: t.GetName(), NumPartitions: t.GetNumPartitions(), ReplicationFactor: int16(t.GetReplicationFactor()),
		}
		for _, c := range t.GetConfigs() {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c.GetKey(), Value: c.Value})
		}
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(ctx, b.Kafka)
	if err != nil {
		return nil, err
	}
	out := &controllerv1.CreateTopicsResponse{}
	for _, t := range resp.Topics {
		out.Topics = append(out.Topics,
			&controllerv1.CreateTopicResult{Name: t.Topic, Error: itemError(t.ErrorCode, t.ErrorMessage)})
	}
	return out, nil
}

// DeleteTopics sends Kafka's DeleteTopics. It names the topics by id.
func (b Client) DeleteTopics(
	ctx context.Context, in *controllerv1.DeleteTopicsRequest,
) (*controllerv1.DeleteTopicsResponse, error) {
	req := kmsg.NewPtrDeleteTopicsRequest()
	for _, t := range in.GetTopics() {
		var topic kmsg.DeleteTopicsRequestTopic
		copy(topic.TopicID[:], t.GetTopicId())
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(ctx, b.Kafka)
	if err != nil {
		return nil, err
	}
	out := &controllerv1.DeleteTopicsResponse{}
	for _, t := range resp.Topics {
		out.Topics = append(out.Topics,
			&controllerv1.DeleteTopicResult{TopicId: t.TopicID[:], Error: itemError(t.ErrorCode, t.ErrorMessage)})
	}
	return out, nil
}

// CreatePartitions sends Kafka's CreatePartitions, which can validate. It does not support assignments.
func (b Client) CreatePartitions(
	ctx context.Context, in *controllerv1.CreatePartitionsRequest,
) (*controllerv1.CreatePartitionsResponse, error) {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.ValidateOnly = in.GetValidateOnly()
	for _, t := range in.GetTopics() {
		req.Topics = append(req.Topics, kmsg.CreatePartitionsRequestTopic{Topic: t.GetName(), Count: t.GetCount()})
	}
	resp, err := req.RequestWith(ctx, b.Kafka)
	if err != nil {
		return nil, err
	}
	out := &controllerv1.CreatePartitionsResponse{}
	for _, t := range resp.Topics {
		out.Topics = append(out.Topics,
			&controllerv1.CreatePartitionsResult{Name: t.Topic, Error: itemError(t.ErrorCode, t.ErrorMessage)})
	}
	return out, nil
}

// AlterReassignments sends Kafka's AlterPartitionReassignments.
func (b Client) AlterReassignments(
	ctx context.Context, in *controllerv1.AlterReassignmentsRequest,
) (*controllerv1.AlterReassignmentsResponse, error) {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	for _, p := range in.GetPartitions() {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.GetTopic() {
			req.Topics = append(req.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{Topic: p.GetTopic()})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{
			Partition: p.GetPartitionId(), Replicas: p.GetReplicas().GetIds(),
		})
	}
	resp, err := req.RequestWith(ctx, b.Kafka)
	if err != nil {
		return nil, err
	}
	out := &controllerv1.AlterReassignmentsResponse{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, &controllerv1.ReassignmentResult{
				Topic: t.Topic, PartitionId: p.Partition, Error: itemError(p.ErrorCode, p.ErrorMessage),
			})
		}
	}
	return out, kerr.ErrorForCode(resp.ErrorCode)
}
