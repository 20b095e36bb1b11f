package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// AlterPartitionReassignments, key 45, versions 0 and 1: starts or cancels reassignments (KIP-455). Version 1 can
// forbid a change of the replication factor (KIP-860). The request is forwarded to the active controller, and each
// partition succeeds or fails separately. The response does not wait for the data to move.
var alterReassignmentsAPI = api{
	key:        45,
	advertised: versions(0, 1),
	served:     versions(0, 1),
	alters:     true,
	guard:      guardCluster(authorizer.Alter, denyAlterReassignments),
	handle:     handled((*Server).alterReassignments),
}

func (s *Server) alterReassignments(ctx context.Context, c *call, req *kmsg.AlterPartitionAssignmentsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.AlterPartitionAssignmentsResponse](req)
	resp.Topics = []kmsg.AlterPartitionAssignmentsResponseTopic{}
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	ask := &controllerv1.AlterReassignmentsRequest{KeepReplicationFactor: req.Version >= 1 && !req.AllowReplicationFactorChange}
	var names []string
	for _, t := range req.Topics {
		names = append(names, t.Topic)
		for _, p := range t.Partitions {
			item := &controllerv1.Reassignment{Topic: t.Topic, PartitionId: p.Partition}
			if p.Replicas != nil {
				item.Replicas = &metadatav1.BrokerIDs{Ids: p.Replicas}
			}
			ask.Partitions = append(ask.Partitions, item)
		}
	}
	if len(ask.GetPartitions()) == 0 {
		return resp, nil
	}
	timeout := adminTimeout(req.TimeoutMillis)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ask.Context = c.requestContext("AlterPartitionReassignments", timeout, names...)
	altered, err := s.config.Controller.AlterReassignments(ctx, ask)
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = s.code(err), messageOf(clientMessage(err))
		return resp, nil
	}
	s.awaitMetadata(ctx, altered.GetMetadataOffset())
	for _, r := range altered.GetPartitions() {
		addReassigned(resp, r)
	}
	return resp, nil
}

// addReassigned appends a partition's result. Consecutive partitions of a topic share one topic entry.
func addReassigned(resp *kmsg.AlterPartitionAssignmentsResponse, r *controllerv1.ReassignmentResult) {
	n := len(resp.Topics)
	if n == 0 || resp.Topics[n-1].Topic != r.GetTopic() {
		t := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		t.Topic = r.GetTopic()
		resp.Topics, n = append(resp.Topics, t), n+1
	}
	p := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
	code, message := itemCode(r.GetError())
	p.Partition, p.ErrorCode, p.ErrorMessage = r.GetPartitionId(), code, messageOf(message)
	resp.Topics[n-1].Partitions = append(resp.Topics[n-1].Partitions, p)
}

// denyAlterReassignments repeats the requested partitions, as Kafka does.
func denyAlterReassignments(req *kmsg.AlterPartitionAssignmentsRequest, resp *kmsg.AlterPartitionAssignmentsResponse) {
	resp.ErrorCode, resp.ErrorMessage = clusterDenied()
	for _, t := range req.Topics {
		out := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.AlterPartitionAssignmentsResponseTopicPartition{
				Partition: p.Partition, ErrorCode: resp.ErrorCode, ErrorMessage: resp.ErrorMessage,
			})
		}
		resp.Topics = append(resp.Topics, out)
	}
}
