package live

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
)

func TestTrafficMonitorMeasuresASteadyProducer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, nil)
		c.CreateTopic("orders", 2, 1, nil)
		cluster, cl := inspect.New(configOf(c.Quorum)), leaderAckClient(c)
		defer cluster.Close()
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		m, img := NewTrafficMonitor(cluster), c.Image()
		running.Go(func() { m.Run(ctx, func(context.Context) *fsm.Image { return img }) })
		for range 45 {
			appendRecords(t, cl, "orders", 2)
			time.Sleep(time.Second)
		}
		orders, _ := img.TopicByName("orders")
		topic, _ := m.Topic(orders.ID()).RecordsIn.Last()
		records, _ := m.Broker(1).RecordsIn.Last()
		bytes, _ := m.Broker(1).BytesIn.Last()
		if topic < 1.7 || topic > 2.3 || records < 1.7 || records > 2.3 || bytes < 1000*records || bytes > 1100*records {
			t.Errorf("got %v records a second for the topic, and %v with %v bytes for the broker; want 2 with 2140",
				topic, records, bytes)
		}
		c.Crash(c.Broker(1))
		time.Sleep(20 * time.Second)
		if got := m.Topic(orders.ID()); len(got.RecordsIn) > 4 || !strings.Contains(got.Trouble, "broker 1 did not respond") {
			t.Errorf("without the broker: got %+v", got)
		}
	})
}

// appendRecords writes records of 1000 bytes that only the leader acknowledges.
func appendRecords(t *testing.T, cl *kgo.Client, topic string, n int) {
	t.Helper()
	for range n {
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: make([]byte, 1000)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

func leaderAckClient(c *brokerdtest.Cluster) *kgo.Client {
	return c.Client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
}
