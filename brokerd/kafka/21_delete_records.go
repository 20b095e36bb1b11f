package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
)

// DeleteRecords, key 21, versions 0 to 2: moves the start of partitions, so that records below an offset cannot be read any
// more. Kafka Streams empties its repartition topics with it.
//
// Only the leader of a partition answers. It waits until every live replica has moved its start, or until the timeout of the
// request: REQUEST_TIMED_OUT then. Offset -1 is the high watermark. An offset above it is OFFSET_OUT_OF_RANGE, a topic that
// is only compacted POLICY_VIOLATION, an internal topic INVALID_TOPIC_EXCEPTION. Before a restored cluster is confirmed,
// every deletion is POLICY_VIOLATION.
var deleteRecordsAPI = api{
	key:        21,
	advertised: versions(0, 2),
	served:     versions(0, 2),
	handle:     handled((*Server).deleteRecords),
}

// deleteRecords moves the starts of the partitions that exist, and answers for all.
func (s *Server) deleteRecords(ctx context.Context, _ *call, req *kmsg.DeleteRecordsRequest) (kmsg.Response, error) {
	find := s.finder()
	resp := newResponse[*kmsg.DeleteRecordsResponse](req)
	resp.Topics = make([]kmsg.DeleteRecordsResponseTopic, len(req.Topics))
	var deletions []replica.RecordDeletion
	var outs []*kmsg.DeleteRecordsResponseTopicPartition // side by side with deletions
	for i, t := range req.Topics {
		out := kmsg.NewDeleteRecordsResponseTopic()
		out.Topic, out.Partitions = t.Topic, make([]kmsg.DeleteRecordsResponseTopicPartition, len(t.Partitions))
		for j, p := range t.Partitions {
			out.Partitions[j] = kmsg.NewDeleteRecordsResponseTopicPartition()
			out.Partitions[j].Partition, out.Partitions[j].LowWatermark = p.Partition, -1
			id, code := find.byName(t.Topic, p.Partition)
			if code == 0 && isInternalTopic(t.Topic) {
				code = kerr.InvalidTopicException.Code
			}
			if out.Partitions[j].ErrorCode = code; code == 0 {
				deletions = append(deletions, replica.RecordDeletion{ID: id, Offset: p.Offset})
				outs = append(outs, &out.Partitions[j])
			}
		}
		resp.Topics[i] = out
	}
	ctx, cancel := context.WithTimeout(ctx, min(time.Duration(max(req.TimeoutMillis, 0))*time.Millisecond, adminTimeoutMax))
	defer cancel()
	for i, deleted := range s.config.Replicas.DeleteRecords(ctx, deletions) {
		outs[i].LowWatermark, outs[i].ErrorCode = deleted.LowWatermark, s.code(deleted.Err)
	}
	return resp, nil
}
