package brokerdtest_test

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

func TestEveryReplicaDescribesItsProducers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("t", 1, 2, nil)
		client := c.Client()
		produce(t, client, "t", 0, 10)
		id, _, err := client.ProducerID(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range c.Brokers {
			req := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}}}
			resp, err := req.RequestWith(t.Context(), client.Broker(int(b.ID)))
			if err != nil {
				t.Fatal(err)
			}
			got := resp.Topics[0].Partitions
			if p := got[0].ActiveProducers; len(p) != 1 || p[0].ProducerID != id ||
				p[0].LastSequence != 9 || p[0].LastTimestamp <= 0 || p[0].CurrentTxnStartOffset != -1 {
				t.Errorf("%s: got %+v, want producer %d at sequence 9", b.Name, got[0], id)
			}
			if got[1].ErrorCode != kerr.UnknownTopicOrPartition.Code {
				t.Errorf("%s: unknown partition: %+v", b.Name, got[1])
			}
		}
	})
}
