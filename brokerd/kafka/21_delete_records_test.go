package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
)

// deletionOf returns a DeleteRecords request for one partition.
func deletionOf(topic string, partition int32, offset int64) *kmsg.DeleteRecordsRequest {
	p := kmsg.NewDeleteRecordsRequestTopicPartition()
	p.Partition, p.Offset = partition, offset
	t := kmsg.NewDeleteRecordsRequestTopic()
	t.Topic, t.Partitions = topic, []kmsg.DeleteRecordsRequestTopicPartition{p}
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.TimeoutMillis, req.Topics = 1000, []kmsg.DeleteRecordsRequestTopic{t}
	return req
}

// Existing partitions go to the replica manager in one call, and each gets its own result.
func TestDeleteRecordsAnswersForEachPartition(t *testing.T) {
	eachVersion(t, deleteRecordsAPI.served, func(t *testing.T, version int16) {
		ts := newTestServer(t, nil)
		ts.setImage(withTopic(t, ts.image(),
			"__consumer_offsets", 8, testPartition{replicas: []int32{1}, isr: []int32{1}, leader: 1}))
		var asked []replica.RecordDeletion
		ts.replicas.remove = func(_ context.Context, deletions []replica.RecordDeletion) []replica.RecordsDeleted {
			asked = deletions
			return []replica.RecordsDeleted{{LowWatermark: 17}, {LowWatermark: -1, Err: fmt.Errorf("delete: %w", replica.ErrNotDeletable)}}
		}
		req := deletionOf("__consumer_offsets", 0, 1)
		req.Topics = append(req.Topics, deletionOf("foo", 0, 12).Topics[0], deletionOf("nope", 0, 1).Topics[0],
			deletionOf("foo", 1, -1).Topics[0], deletionOf("foo", 9, 1).Topics[0])
		var got []string
		for _, topic := range ask[*kmsg.DeleteRecordsResponse](t, ts, req, version).Topics {
			p := topic.Partitions[0]
			got = append(got, fmt.Sprint(topic.Topic, " ", p.Partition, " ", p.LowWatermark, " ",
				errors.Unwrap(fmt.Errorf("%w", kerr.ErrorForCode(p.ErrorCode)))))
		}
		want := []string{
			fmt.Sprint("__consumer_offsets 0 -1 ", kerr.InvalidTopicException),
			"foo 0 17 <nil>", fmt.Sprint("nope 0 -1 ", kerr.UnknownTopicOrPartition),
			fmt.Sprint("foo 1 -1 ", kerr.PolicyViolation), fmt.Sprint("foo 9 -1 ", kerr.UnknownTopicOrPartition),
		}
		if !slices.Equal(got, want) {
			t.Errorf("answered %q, want %q", got, want)
		}
		if len(asked) != 2 || asked[0].Offset != 12 ||
			asked[1].Offset != replica.DeleteToHighWatermark || asked[1].ID.Partition != 1 {
			t.Errorf("asked the replicas for %+v", asked)
		}
	})
}
