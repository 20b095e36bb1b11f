package e2e

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
)

func TestAnOldValueLeavesAnIdlePartition(t *testing.T) {
	t.Parallel()
	cluster := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1, Set: []string{"log.cleaner.backoff.ms=100"}})
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.BootstrapServers()...), kgo.DefaultProduceTopic("users"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	configs := map[string]*string{"cleanup.policy": new("compact"), "max.compaction.lag.ms": new("200")}
	if _, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, configs, "users"); err != nil {
		t.Fatal(err)
	}
	if err := client.ProduceSync(t.Context(), kgo.KeyStringRecord("k", "value-1"),
		kgo.KeyStringRecord("k", "value-2")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, patience, "the old value is gone", func() error {
		consumer, err := kgo.NewClient(kgo.SeedBrokers(cluster.BootstrapServers()...), kgo.ConsumeTopics("users"))
		if err != nil {
			return err
		}
		defer consumer.Close()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		if records := consumer.PollFetches(ctx).Records(); len(records) != 1 || string(records[0].Value) != "value-2" {
			return fmt.Errorf("read %d records, want only the last", len(records))
		}
		return nil
	})
}
