package groups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// laggingGroups returns a cluster with groups that have a lag of 2 in each partition of the topic orders.
func laggingGroups(t testing.TB, brokers, groups int, partitions int32) (*brokerdtest.Cluster, *inspect.Cluster) {
	c := brokerdtest.New(t, 1, brokers, func(cfg *brokerd.Config) {
		cfg.OffsetsTopic.Partitions, cfg.OffsetsTopic.Replicas = int32(brokers), 1
	})
	c.CreateTopic("orders", partitions, 1, nil)
	client, offsets := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner())), kadm.Offsets{}
	var records []*kgo.Record
	for n := range partitions {
		offsets.AddOffset("orders", n, 0, -1)
		records = append(records, &kgo.Record{Topic: "orders", Partition: n}, &kgo.Record{Topic: "orders", Partition: n})
	}
	if err := client.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for i := range groups {
		all.Go(func() {
			if err := kadm.NewClient(client).CommitAllOffsets(t.Context(), fmt.Sprint("group-", i), offsets); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	cluster := inspect.New(inspect.Config{
		Controllers: []string{c.Quorum.Nodes[0].Addr},
		Dial:        c.Quorum.Net.Host("tool").Dial, Timeout: 10 * time.Second, Version: "test",
	})
	t.Cleanup(cluster.Close)
	return c, cluster
}

func TestADeadBrokerFailsOnlyItsOwnGroupsAndPartitions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, cluster := laggingGroups(t, 2, 4, 2)
		monitor := NewMonitor(cluster, func(context.Context) *fsm.Image { return c.Image() })
		before, err := monitor.List(t.Context())
		if err != nil || len(before.Value) != 4 || before.Warnings != nil {
			t.Fatalf("got %+v, %v", before, err)
		}
		dead := c.Broker(before.Value[0].Coordinator)
		c.Crash(dead)
		time.Sleep(time.Minute)
		after, err := monitor.List(t.Context())
		if err != nil || len(after.Value) != 2 || !strings.Contains(fmt.Sprint(after.Warnings), "has no leader") {
			t.Fatalf("got %+v, %v", after, err)
		}
		r, err := monitor.Describe(t.Context(), []string{"group-0", after.Value[0].Group})
		if err != nil || !errors.Is(r.Value[0].Err, kerr.CoordinatorNotAvailable) {
			t.Fatalf("got %+v, %v", r, err)
		}
		if g := r.Value[1]; g.Err != nil || *g.Lag != 2 || !slices.ContainsFunc(g.Offsets, func(o lag.Offset) bool {
			return o.Offline && o.End == nil && o.Lag == nil
		}) {
			t.Errorf("the lag of an offline partition must be unknown: %+v", g)
		}
	})
}

// BenchmarkGroupList measures a sample of 2,000 groups with 10,000 offsets, for the tool and the broker together.
func BenchmarkGroupList(b *testing.B) {
	c, cluster := laggingGroups(b, 1, 2000, 5)
	monitor := NewMonitor(cluster, func(context.Context) *fsm.Image { return c.Image() })
	for b.Loop() {
		if r, err := monitor.List(b.Context()); err != nil || len(r.Value) != 2000 || r.Warnings != nil {
			b.Fatal(len(r.Value), r.Warnings, err)
		}
	}
}

// configOf returns the addresses of all nodes of a cluster in a bubble.
func configOf(c *quorumtest.Cluster) inspect.Config {
	cfg := inspect.Config{Dial: c.Net.Host("tool").Dial, Timeout: 10 * time.Second, Version: "test"}
	for _, n := range c.Nodes {
		cfg.Controllers = append(cfg.Controllers, n.Addr)
	}
	return cfg
}
