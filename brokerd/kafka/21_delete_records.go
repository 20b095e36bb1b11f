package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// DeleteRecords, key 21, versions 0 to 2: advances the log start offset of partitions (KIP-107). Kafka Streams uses it
// to purge its repartition topics.
//
// Offset -1 means the high watermark. The leader responds when every live replica has advanced its start offset.
// Errors:
//
//   - REQUEST_TIMED_OUT: a replica did not catch up in time.
//   - OFFSET_OUT_OF_RANGE: the offset is above the high watermark.
//   - POLICY_VIOLATION: the topic is only compacted, or a restore is not confirmed yet.
//   - INVALID_TOPIC_EXCEPTION: the topic is internal.
var deleteRecordsAPI = api{
	key:        21,
	advertised: versions(0, 2),
	served:     versions(0, 2),
	alters:     true,
	guard:      guard{topics: authorizer.Delete},
	handle:     handled((*Server).deleteRecords),
}

func (s *Server) deleteRecords(ctx context.Context, c *call, req *kmsg.DeleteRecordsRequest) (kmsg.Response, error) {
	find := c.finder()
	resp := newResponse[*kmsg.DeleteRecordsResponse](req)
	resp.Topics = make([]kmsg.DeleteRecordsResponseTopic, len(req.Topics))
	var deletions []replica.RecordDeletion
	var outs []*kmsg.DeleteRecordsResponseTopicPartition // parallel to deletions
	for i, t := range req.Topics {
		out := kmsg.NewDeleteRecordsResponseTopic()
		out.Topic, out.Partitions = t.Topic, make([]kmsg.DeleteRecordsResponseTopicPartition, len(t.Partitions))
		for j, p := range t.Partitions {
			out.Partitions[j] = kmsg.NewDeleteRecordsResponseTopicPartition()
			out.Partitions[j].Partition, out.Partitions[j].LowWatermark = p.Partition, -1
			id, code := find.byName(t.Topic, p.Partition)
			if code == 0 && fsm.IsInternalTopic(t.Topic) {
				code = kerr.InvalidTopicException.Code
			}
			if out.Partitions[j].ErrorCode = code; code == 0 {
				deletions = append(deletions, replica.RecordDeletion{ID: id, Offset: p.Offset})
				outs = append(outs, &out.Partitions[j])
			}
		}
		resp.Topics[i] = out
	}
	ctx, cancel := context.WithTimeout(ctx,
		min(time.Duration(max(req.TimeoutMillis, 0))*time.Millisecond, adminTimeoutMax))
	defer cancel()
	for i, deleted := range s.config.Replicas.DeleteRecords(ctx, deletions) {
		outs[i].LowWatermark, outs[i].ErrorCode = deleted.LowWatermark, s.code(deleted.Err)
	}
	return resp, nil
}
