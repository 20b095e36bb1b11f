package inspect

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// configOf returns the addresses of all nodes of a cluster in a bubble.
func configOf(c *quorumtest.Cluster) Config {
	cfg := Config{Dial: c.Net.Host("tool").Dial, Timeout: 10 * time.Second, Version: "test"}
	for _, n := range c.Nodes {
		cfg.Controllers = append(cfg.Controllers, n.Addr)
	}
	return cfg
}

func TestNoCallWaitsForAFencedBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		ask := func(ctx context.Context, a *Admin) error {
			_, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, a.Kafka)
			return err
		}
		call := func(cluster *Cluster, do func(context.Context, *Admin) error) {
			t.Helper()
			if _, err := cluster.WithAdmin(t.Context(), do); err != nil {
				t.Error(err)
			}
		}
		clusters := make([]*Cluster, 8) // each client picks its brokers in a random order
		for i := range clusters {
			clusters[i] = New(configOf(c.Quorum))
			defer clusters[i].Close()
			call(clusters[i], ask)
			call(clusters[i], ask)
		}
		var long sync.WaitGroup
		defer long.Wait()
		long.Go(func() { // this call keeps its client through the change
			call(clusters[0], func(ctx context.Context, a *Admin) error {
				time.Sleep(time.Minute)
				_, err := a.Kafka.Broker(2).Request(ctx, kmsg.NewPtrMetadataRequest())
				return err
			})
		})
		synctest.Wait()
		c.Quorum.Net.Partition("tool", c.Broker(1).Name)
		c.Crash(c.Broker(1))
		time.Sleep(20 * time.Second)
		start := time.Now()
		for _, cluster := range slices.Repeat(clusters, 3) {
			call(cluster, ask)
		}
		if took := time.Since(start); took >= HungAfter {
			t.Errorf("the calls took %s, so one has waited for the fenced broker", took)
		}
	})
}
