package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// ListPartitionReassignments, key 46, version 0: lists the running reassignments from this broker's image. A null topic
// list means all topics. Unknown partitions are omitted.
var listReassignmentsAPI = api{
	key:        46,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	listing:    true,
	guard:      guardCluster(authorizer.Describe, denyListReassignments),
	handle:     handled((*Server).listReassignments),
}

func (s *Server) listReassignments(_ context.Context, _ *call, req *kmsg.ListPartitionReassignmentsRequest) (kmsg.Response, error) {
	img := s.config.Image()
	resp := newResponse[*kmsg.ListPartitionReassignmentsResponse](req)
	resp.Topics = []kmsg.ListPartitionReassignmentsResponseTopic{}
	if req.Topics == nil {
		for t := range img.Topics() {
			addMoving(resp, t, func(yield func(int32)) {
				for i := range t.NumPartitions() {
					yield(i)
				}
			})
		}
		return resp, nil
	}
	for _, asked := range req.Topics {
		t, ok := img.TopicByName(asked.Topic)
		if !ok {
			continue
		}
		addMoving(resp, t, func(yield func(int32)) {
			for _, i := range asked.Partitions {
				yield(i)
			}
		})
	}
	return resp, nil
}

// addMoving adds the partitions of a topic that are being reassigned.
func addMoving(resp *kmsg.ListPartitionReassignmentsResponse, t *fsm.Topic, partitions func(func(int32))) {
	out := kmsg.NewListPartitionReassignmentsResponseTopic()
	out.Topic = t.Name()
	partitions(func(i int32) {
		p, ok := t.Partition(i)
		if !ok || !reassigning(p) {
			return
		}
		m := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
		m.Partition, m.Replicas, m.AddingReplicas, m.RemovingReplicas = i, notNil(p.Replicas), notNil(p.Adding), notNil(p.Removing)
		out.Partitions = append(out.Partitions, m)
	})
	if len(out.Partitions) > 0 {
		resp.Topics = append(resp.Topics, out)
	}
}

// denyListReassignments repeats the requested partitions, as Kafka does.
func denyListReassignments(req *kmsg.ListPartitionReassignmentsRequest, resp *kmsg.ListPartitionReassignmentsResponse) {
	resp.ErrorCode, resp.ErrorMessage = clusterDenied()
	for _, t := range req.Topics {
		out := kmsg.ListPartitionReassignmentsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.ListPartitionReassignmentsResponseTopicPartition{Partition: p})
		}
		resp.Topics = append(resp.Topics, out)
	}
}
