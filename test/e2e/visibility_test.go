package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

// The broker that handles CreateTopics must list the topic immediately. Other brokers must list it once their status
// shows the same metadata offset.
func TestACreatedTopicIsVisibleWhereItWasAskedForWhenTheAnswerArrives(t *testing.T) {
	const each = 20
	cluster := harness.Start(t, harness.Options{})
	seeds := cluster.BootstrapServers()
	delays := make([]time.Duration, 0, each*len(seeds)*(len(seeds)-1))
	for asked, seed := range seeds {
		name := cluster.BrokerNode(int32(asked + 1))
		for n := range each {
			topic := fmt.Sprintf("through-%s-%d", name, n)
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			if err := viewOf(t, seed).CreateTopic(ctx, topic, 1, 3); err != nil {
				t.Fatalf("create %s through %s: %v", topic, seed, err)
			}
			answered := time.Now()
			if _, err := viewOf(t, seed).Topic(ctx, topic); err != nil {
				t.Fatalf("%s was created through %s, and is not visible there: %v", topic, seed, err)
			}
			status, err := cluster.Status(name)
			if err != nil {
				t.Fatal(err)
			}
			delays = append(delays, visibleElsewhere(ctx, t, cluster, name, topic, status.MetadataOffset, answered)...)
			cancel()
		}
	}
	slices.Sort(delays)
	t.Logf("time from the response until the other brokers reach its offset, %d samples: median %v, worst %v; polling adds a few ms",
		len(delays), delays[len(delays)/2], delays[len(delays)-1])
}

// visibleElsewhere waits until each other broker has applied offset. It then requests the topic, without retries.
func visibleElsewhere(
	ctx context.Context, t *testing.T, cluster *harness.Cluster, asked, topic string, offset int64, answered time.Time,
) []time.Duration {
	t.Helper()
	var delays []time.Duration
	for i, seed := range cluster.BootstrapServers() {
		name := cluster.BrokerNode(int32(i + 1))
		if name == asked {
			continue
		}
		harness.Eventually(t, patience, fmt.Sprintf("%s reaches metadata offset %d", name, offset), func() error {
			status, err := cluster.Status(name)
			if err == nil && status.MetadataOffset < offset {
				err = fmt.Errorf("it is at %d", status.MetadataOffset)
			}
			return err
		})
		delays = append(delays, time.Since(answered))
		if _, err := viewOf(t, seed).Topic(ctx, topic); err != nil {
			t.Fatalf("%s has reached metadata offset %d, but does not list %s: %v", name, offset, topic, err)
		}
	}
	return delays
}
