package kafka

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

// The partition has a batch of producer 7 at offset 0, its abort marker at 1, and an open transaction at 2.
func TestClientsSeeTheTransactionsOfAPartition(t *testing.T) {
	ts, _ := newServerWithLogs(t)
	m, id := ts.config.Replicas.(*replica.Manager), fsm.PartitionID{Topic: uuid(9), Partition: 1}
	write := func(sequence int32) error {
		v, err := m.BeginVerification(id, partlog.TxnWrite{ProducerID: 7, BaseSequence: sequence})
		batch := batchOf(t, recordbatch.BuildOptions{
			Attributes: recordbatch.AttrTransactional, Producer: &recordbatch.Producer{ID: 7, BaseSequence: sequence},
		}, "a")
		a, appendErr := m.Append(id, batch, replica.AppendOptions{LeaderEpoch: -1, Verification: v.Confirmed(3)})
		return errors.Join(err, appendErr, m.AwaitFlushed(t.Context(), []replica.Appended{a})[0])
	}
	err := write(0)
	_, markerErr := m.AppendMarker(id, recordbatch.Marker{ProducerID: 7, CoordinatorEpoch: 3}, replica.MarkerOptions{})
	if err := errors.Join(err, markerErr, write(1)); err != nil {
		t.Fatal(err)
	}
	for isolation, limit := range []int64{3, 2} {
		fetch := fetchOf("big", 9, 1, 0)
		fetch.IsolationLevel = int8(isolation)
		got, batches := ask[*kmsg.FetchResponse](t, ts, fetch, 12).Topics[0].Partitions[0], int64(0)
		for range recordbatch.Split(got.RecordBatches) {
			batches++
		}
		listed := len(got.AbortedTransactions) == 1 &&
			got.AbortedTransactions[0].ProducerID == 7 && got.AbortedTransactions[0].FirstOffset == 0
		if batches != limit || got.HighWatermark != 3 || got.LastStableOffset != 2 ||
			listed != (isolation == 1) || (got.AbortedTransactions == nil) == listed {
			t.Errorf("isolation level %d: %d batches in %+v", isolation, batches, got)
		}
		list := offsetsOf("big", 1, replica.TimestampLatest)
		list.IsolationLevel, list.Topics[0].Partitions[0].CurrentLeaderEpoch = int8(isolation), -1
		if got := ask[*kmsg.ListOffsetsResponse](t, ts, list, 7).Topics[0].Partitions[0]; got.Offset != limit {
			t.Errorf("isolation level %d: the latest offset is %+v", isolation, got)
		}
	}
	describe := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "big", Partitions: []int32{1}}}}
	got := ask[*kmsg.DescribeProducersResponse](t, ts, describe, 0).Topics[0].Partitions[0].ActiveProducers
	if len(got) != 1 || got[0].CoordinatorEpoch != 3 || got[0].CurrentTxnStartOffset != 2 {
		t.Errorf("the producers are %+v", got)
	}
}
