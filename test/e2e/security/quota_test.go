package security

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
)

// throttleCounter counts the responses that have a throttle time.
type throttleCounter struct{ atomic.Int64 }

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (c *throttleCounter) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) { c.Add(1) }

// The test asserts only a minimum duration, which a slow machine cannot break.
func TestQuotasSlowDownRealClients(t *testing.T) {
	t.Parallel()
	const records, recordBytes = 3, 160_000 // each record exceeds the burst of 100,000 bytes
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1, Secure: true, Set: []string{"quota.window.num=2"}})
	skiff(t, c, "quota", "set", "user", "admin", "producer_byte_rate=100000", "consumer_byte_rate=100000")
	skiff(t, c, "topic", "create", "slow") // a broker that knows the topic also knows the quota
	var throttled throttleCounter
	client, err := kgo.NewClient(append(c.KafkaOptions(), kgo.SeedBrokers(c.BootstrapServers()...),
		kgo.WithHooks(&throttled), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DefaultProduceTopic("slow"))...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	wantSlow := func(what string, transferOne func() error) {
		begun := time.Now()
		for range records {
			if err := transferOne(); err != nil {
				t.Fatalf("%s: %v", what, err)
			}
		}
		if n, took := throttled.Swap(0), time.Since(begun); n < records-1 || took < 2*time.Second {
			t.Errorf("%s took %s with %d throttled responses, want at least 2 s and %d", what, took, n, records-1)
		}
	}
	wantSlow("produce", func() error { return client.ProduceSync(ctx, kgo.SliceRecord(make([]byte, recordBytes))).FirstErr() })
	wantSlow("consume", func() error {
		client.AddConsumeTopics("slow") // not earlier, because the client starts to fetch at once
		fetches := client.PollRecords(ctx, 1)
		if fetches.NumRecords() != 1 {
			return errors.Join(errors.New("no record"), fetches.Err())
		}
		return fetches.Err()
	})
}
