package harness

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness/records"
)

const (
	producers  = 2
	inFlight   = 2000
	valueBytes = 100
)

// Load runs idempotent producers with acks=all. They write to all partitions round-robin, including leaderless ones.
type Load struct {
	topic      string
	partitions int
	options    []kgo.Opt
	producers  []*records.Producer
	done       chan error
	stop       context.CancelFunc
}

// StartLoad starts the producers and waits until every partition has acknowledged records. The options apply to
// all of its clients, for example TLS.
func StartLoad(t testing.TB, seeds []string, topic string, partitions, perSecond int, options ...kgo.Opt) *Load {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	t.Cleanup(stop)
	l := &Load{topic: topic, partitions: partitions, options: options, done: make(chan error, producers), stop: stop}
	for i := range producers {
		p, err := records.NewProducer(records.ProducerOptions{
			Seeds: seeds, Topic: topic, Producer: uint32(i), InFlight: inFlight, PerSecond: perSecond, ValueBytes: valueBytes,
			Client: append([]kgo.Opt{
				kgo.RecordPartitioner(kgo.BasicConsistentPartitioner(inTurn)),
				kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(200 * time.Millisecond),
				kgo.ProduceRequestTimeout(3 * time.Second), kgo.RequestTimeoutOverhead(2 * time.Second),
			}, options...),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Close)
		l.producers = append(l.producers, p)
		go func() { l.done <- p.Run(ctx, context.Background()) }()
	}
	l.AwaitProgress(t)
	return l
}

// inTurn is a round-robin partitioner. Unlike the client's own, it does not skip partitions without a leader.
func inTurn(string) func(*kgo.Record, int) int {
	next := -1
	return func(_ *kgo.Record, partitions int) int {
		next = (next + 1) % partitions
		return next
	}
}

// reached counts what was acknowledged in each partition.
func (l *Load) reached() map[int32]int {
	sum := map[int32]int{}
	for _, p := range l.producers {
		for partition, n := range p.Reached() {
			sum[partition] += n
		}
	}
	return sum
}

// AwaitProgress waits until every partition has acknowledged more records.
func (l *Load) AwaitProgress(t testing.TB) {
	t.Helper()
	before := l.reached()
	Eventually(t, readyTimeout, "every partition of "+l.topic+" takes records", func() error {
		now := l.reached()
		for partition := range int32(l.partitions) {
			if now[partition] <= before[partition] {
				return fmt.Errorf("partition %d is stuck at %d acknowledged records", partition, now[partition])
			}
		}
		return nil
	})
}

// End stops the producers, reads the topic back and checks it. It returns a summary.
func (l *Load) End(t testing.TB, seeds []string) string {
	t.Helper()
	l.stop()
	for range l.producers {
		select {
		case err := <-l.done:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(readyTimeout):
			t.Fatalf("records of %s got no response", l.topic)
		}
	}
	var acked []records.Acked
	for _, p := range l.producers {
		acked = append(acked, p.Acked()...)
	}
	ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
	defer cancel()
	read, err := records.ReadAll(ctx, seeds, l.topic, l.options...)
	if err != nil {
		t.Fatal(err)
	}
	violations := records.Check(acked, read)
	for _, v := range violations {
		t.Error(v)
	}
	return fmt.Sprintf("%s: %d records acknowledged, %d read, %d violations",
		l.topic, len(acked), len(read), len(violations))
}
