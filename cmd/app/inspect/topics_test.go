package inspect

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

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

// logsText returns the offsets of the first partition, and the lag and the number of kilobytes of each replica.
func logsText(topic Topic) string {
	text := func(n *int64, unit int64) string {
		if n == nil {
			return "?"
		}
		return fmt.Sprint(*n / unit)
	}
	p := topic.Partitions[0]
	words := []string{text(p.StartOffset, 1) + ".." + text(p.EndOffset, 1)}
	for _, log := range p.Logs {
		words = append(words, text(log.Lag, 1)+"/"+text(log.SizeBytes, 1000))
	}
	return strings.Join(words, " ")
}

func TestMeasureShowsLagAndSurvivesASilentBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("orders", 1, 3, map[string]*string{"min.insync.replicas": new("1")})
		cluster, cl := New(configOf(c.Quorum)), leaderAckClient(c)
		defer cluster.Close()
		check := func(want, warning string, within time.Duration) {
			t.Helper()
			img, start := c.Image(), time.Now()
			orders, _ := img.TopicByName("orders")
			topics := []Topic{TopicOf(img, orders)}
			warnings, err := cluster.MeasureTopics(t.Context(), img, topics)
			if got := logsText(topics[0]); err != nil || got != want || time.Since(start) > within {
				t.Errorf("got %q after %s (%v), want %q", got, time.Since(start), err, want)
			}
			if warning == "" && warnings != nil ||
				warning != "" && (len(warnings) != 1 || !strings.Contains(warnings[0], warning)) {
				t.Errorf("got the warnings %q, want %q", warnings, warning)
			}
		}
		replicas := c.Partition("orders", 0).Replicas
		leader, slow, dead := c.Broker(replicas[0]), c.Broker(replicas[1]), c.Broker(replicas[2])
		appendRecords(t, cl, "orders", 3)
		time.Sleep(time.Second)
		trim := kadm.Offsets{}
		trim.AddOffset("orders", 0, 1, -1)
		if _, err := kadm.NewClient(cl).DeleteRecords(t.Context(), trim); err != nil {
			t.Fatal(err)
		}
		check("1..3 0/3 0/3 0/3", "", time.Second)

		c.Quorum.Net.Partition(leader.Name, slow.Name)
		appendRecords(t, cl, "orders", 4)
		c.AwaitISR("orders", 0, leader.ID, dead.ID)
		time.Sleep(time.Second)
		check("1..7 0/7 4/3 0/7", "", time.Second)

		c.Quorum.Net.Partition("tool", dead.Name)
		check("1..7 0/7 4/3 ?/?", fmt.Sprintf("broker %d did not respond", dead.ID), 4*time.Second)
		c.Crash(dead)
		c.AwaitISR("orders", 0, leader.ID)
		check("1..7 0/7 4/3 ?/?", "", time.Second) // a fenced broker is not asked
	})
}

func TestBrokersHaveDisksEvenIfOnlyTheQuorumCanBeReached(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("orders", 1, 2, nil)
		appendRecords(t, leaderAckClient(c), "orders", 3)
		c.Quorum.Net.Partition("tool", c.Broker(2).Name)
		time.Sleep(5 * time.Second)
		cfg := configOf(c.Quorum)
		cfg.Brokers = []string{c.Broker(1).Addr(0).String()}
		cluster := New(cfg)
		defer cluster.Close()
		r, err := cluster.Brokers(t.Context(), "")
		if err != nil || len(r.Value) != 2 || !strings.Contains(fmt.Sprint(r.Warnings), "broker 2 did not respond") {
			t.Fatalf("got %+v (%v)", r, err)
		}
		for _, b := range r.Value {
			if len(b.Disks) != 1 || b.FullestDisk() == nil || b.Disks[0].ID != b.Directories[0] || b.Connections == nil {
				t.Errorf("got %+v", b)
			}
		}
		if near, far := r.Value[0].SizeBytes, r.Value[1].SizeBytes; near == nil || *near/1000 != 3 || far != nil {
			t.Errorf("got the sizes %v and %v", near, far)
		}
	})
}
