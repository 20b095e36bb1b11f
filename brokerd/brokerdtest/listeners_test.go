package brokerdtest_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/internal/wire"
)

func addInternalListener(cfg *brokerd.Config) {
	cfg.Listeners = append(cfg.Listeners, brokerd.Listener{Name: "INTERNAL", Address: fmt.Sprintf("b%d:9094", cfg.NodeID)})
}

// fetchAs sends a Fetch for offset 1 of partition t-0 in the name of a follower, and returns the partition's error
// code.
func fetchAs(t *testing.T, c *brokerdtest.Cluster, follower *brokerdtest.Broker, address string) int16 {
	t.Helper()
	conn, err := wire.Dial(t.Context(), address,
		wire.Options{Dial: c.Quorum.Net.Host("client").Dial, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.CurrentLeaderEpoch = 1, c.Partition("t", 0).LeaderEpoch
	req := kmsg.NewPtrFetchRequest()
	req.Version = wire.ReplicaFetchVersion
	req.ReplicaState.ID, req.ReplicaState.Epoch = follower.ID, follower.Status().BrokerEpoch
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: topicID(t, c, "t"), Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := conn.Request(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode
}

// A client claims that a disconnected follower has a record. If the leader believed it, acks=all would succeed with a
// single copy (I13).
func TestAClientCannotAcknowledgeForAFollower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, func(cfg *brokerd.Config) {
			addInternalListener(cfg)
			cfg.InterBroker = "INTERNAL"
		})
		c.CreateTopic("t", 1, 2, map[string]*string{"min.insync.replicas": kmsg.StringPtr("2")})
		leader := c.Leader("t", 0)
		follower := c.Broker(3 - leader.ID)
		c.Quorum.Net.Partition(leader.Name, follower.Name)
		acked := make(chan error, 1)
		c.Client().Produce(t.Context(), &kgo.Record{Topic: "t"}, func(_ *kgo.Record, err error) { acked <- err })
		c.Await("the append", func() bool { return leader.Status().Replicas.Batches > 0 })

		code := fetchAs(t, c, follower, leader.Name+":9092")
		time.Sleep(time.Second)
		if code != kerr.ClusterAuthorizationFailed.Code || len(acked) > 0 {
			t.Fatalf("on the client listener: error code %d, acknowledged: %t", code, len(acked) > 0)
		}
		// The same request works on the inter-broker listener, so only the listener check stopped it.
		code = fetchAs(t, c, follower, leader.Name+":9094")
		time.Sleep(time.Second)
		if code != 0 || len(acked) == 0 {
			t.Fatalf("on the inter-broker listener: error code %d, acknowledged: %t", code, len(acked) > 0)
		}
	})
}

// During a rolling change of inter.broker.listener.name, brokers disagree about the listener.
func TestReplicationContinuesWhileTheInterBrokerListenerChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, func(cfg *brokerd.Config) {
			addInternalListener(cfg)
			cfg.FollowerListeners = []string{"PLAINTEXT", "INTERNAL"}
			cfg.InterBroker = cfg.FollowerListeners[cfg.NodeID-1]
		})
		c.CreateTopic("t", 1, 2, map[string]*string{"min.insync.replicas": kmsg.StringPtr("2")})
		same(t, produce(t, c.Client(), "t", 0, 3), consume(t, c, "t", 3))
	})
}

func TestClientsCannotUseUpTheConnectionsOfFollowers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, func(cfg *brokerd.Config) {
			addInternalListener(cfg)
			cfg.InterBroker, cfg.Limits.ConnectionsMax = "INTERNAL", 4
		})
		// fill opens 100 connections and returns how many are served. They stay open until ctx is done.
		fill := func(ctx context.Context, address string) (served int) {
			for range 100 {
				conn, err := wire.Dial(ctx, address, wire.Options{Dial: c.Quorum.Net.Host("client").Dial, Timeout: time.Minute})
				if err != nil {
					t.Fatal(err)
				}
				context.AfterFunc(ctx, func() { _ = conn.Close() })
				if _, err := conn.Request(ctx, kmsg.NewPtrApiVersionsRequest()); err == nil {
					served++
				}
			}
			return served
		}
		for range 2 {
			ctx, cancel := context.WithCancel(t.Context())
			if clients, followers := fill(ctx, "b1:9092"), fill(ctx, "b1:9094"); clients != 4 || followers != 64 {
				t.Errorf("served %d clients and %d followers, want 4 and 64", clients, followers)
			}
			cancel()
			time.Sleep(time.Second)
		}
	})
}
