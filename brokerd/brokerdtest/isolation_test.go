package brokerdtest_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
	"github.com/skiffmq/skiff/quorum"
)

// askBroker sends one request to one broker.
func askBroker[R kmsg.Response](t *testing.T, c *brokerdtest.Cluster, b *brokerdtest.Broker, req kmsg.Request) R {
	t.Helper()
	conn, err := wire.Dial(t.Context(), b.Name+":9092",
		wire.Options{Dial: c.Quorum.Net.Host("client").Dial, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	resp, err := conn.Request(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return resp.(R)
}

// latestOffset asks a broker for the end offset of t-0.
func latestOffset(t *testing.T, c *brokerdtest.Cluster, b *brokerdtest.Broker) (offset int64, code int16) {
	t.Helper()
	req := &kmsg.ListOffsetsRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}}},
	}}
	p := askBroker[*kmsg.ListOffsetsResponse](t, c, b, req).Topics[0].Partitions[0]
	return p.Offset, p.ErrorCode
}

func cutFromQuorum(c *brokerdtest.Cluster, b *brokerdtest.Broker) {
	for _, n := range c.Quorum.Nodes {
		c.Quorum.Net.Partition(b.Name, n.Name)
	}
}

// From a session timeout after the cut until the broker has caught up again, it must not report its old end offset.
func TestReplacedLeaderReturnsNoOldOffset(t *testing.T) {
	t.Parallel()
	cuts := map[string]func(*testing.T, *brokerdtest.Cluster, *brokerdtest.Broker){
		"from all nodes":       func(_ *testing.T, c *brokerdtest.Cluster, b *brokerdtest.Broker) { c.Isolate(b) },
		"from the quorum only": func(_ *testing.T, c *brokerdtest.Cluster, b *brokerdtest.Broker) { cutFromQuorum(c, b) },
		"alone in the ISR, with an ELR": func(_ *testing.T, c *brokerdtest.Cluster, b *brokerdtest.Broker) {
			for _, other := range c.Brokers {
				if other != b {
					c.Quorum.Net.Partition(b.Name, other.Name)
				}
			}
			c.Client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite()).ProduceSync(context.Background(),
				&kgo.Record{Topic: "t"})
			c.AwaitISR("t", 0, b.ID)
			c.AwaitSame()
			cutFromQuorum(c, b)
		},
	}
	for name, cut := range cuts {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := brokerdtest.New(t, 1, 3, nil)
				c.CreateTopic("t", 1, 3, map[string]*string{"min.insync.replicas": new("2")})
				produce(t, c.Client(), "t", 0, 3)
				old := c.Leader("t", 0)
				cut(t, c, old)
				time.Sleep(quorum.DefaultSessionTimeout)
				check := func() {
					if offset, code := latestOffset(t, c, old); code != kerr.NotLeaderForPartition.Code {
						t.Fatalf("the replaced leader returns offset %d and error code %d", offset, code)
					}
				}
				if name != "from the quorum only" { // there the followers fetch until the election, and the offset is right
					check()
				}
				c.Await("another leader", func() bool { l := c.Leader("t", 0); return l != nil && l != old })
				// kgo holds a mutex while it waits for a producer id, which would stop the virtual clock.
				produce(t, c.Client(kgo.SeedBrokers(old.Name+":9092"), kgo.DisableIdempotentWrite()), "t", 3, 1)
				check()
				c.Heal(old)
				c.Await("the broker to be ready", func() bool { check(); return old.Status().Ready })
				if s := old.Status(); s.Replicas.Led != 0 {
					t.Errorf("the broker is ready, but still leads %d partitions", s.Replicas.Led)
				}
			})
		})
	}
}

func TestCutOffBrokerSendsClientsAway(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic(fsm.OffsetsTopic, 1, 3, nil)
		old := c.Leader(fsm.OffsetsTopic, 0)
		c.CreateTopic("t", 3, 3, nil)
		var led int32
		for c.Leader("t", led) != old {
			led++
		}
		client := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProduceRequestTimeout(time.Minute), kgo.MetadataMinAge(100*time.Millisecond))
		write := func() {
			if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: led}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		write()
		c.Isolate(old)
		cut := time.Now()
		write()
		if waited := time.Since(cut); waited > 2*quorum.DefaultSessionTimeout {
			t.Errorf("a waiting producer found the new leader after %s", waited)
		}
		c.Await("the broker to be unready", func() bool { return strings.Contains(old.Status().NotReady, "no contact") })
		if got := scrape(t, old)["skiff_broker_isolated_leaders"]; got != 2 {
			t.Errorf("skiff_broker_isolated_leaders is %v, want 2", got)
		}
		metadata := askBroker[*kmsg.MetadataResponse](t, c, old, &kmsg.MetadataRequest{Version: 9})
		if metadata.ControllerID == old.ID || len(metadata.Brokers) != 2 ||
			slices.ContainsFunc(metadata.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == old.ID }) {
			t.Errorf("the broker still offers itself: %+v", metadata)
		}
		fetch := &kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxBytes: 1000, Topics: []kmsg.FetchRequestTopic{
			{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{Partition: led, PartitionMaxBytes: 1000}}},
		}}
		for what, codes := range map[string][2]int16{
			"Fetch": {
				askBroker[*kmsg.FetchResponse](t, c, old, fetch).Topics[0].Partitions[0].ErrorCode, kerr.NotLeaderForPartition.Code,
			},
			"OffsetFetch": {askBroker[*kmsg.OffsetFetchResponse](t, c, old,
				&kmsg.OffsetFetchRequest{Version: 5, Group: "g"}).ErrorCode, kerr.NotCoordinator.Code},
			"FindCoordinator": {askBroker[*kmsg.FindCoordinatorResponse](t, c, old,
				&kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: "g"}).ErrorCode, kerr.CoordinatorNotAvailable.Code},
			"ListGroups": {askBroker[*kmsg.ListGroupsResponse](t, c, old,
				&kmsg.ListGroupsRequest{}).ErrorCode, kerr.CoordinatorNotAvailable.Code},
		} {
			if codes[0] != codes[1] {
				t.Errorf("%s returns error code %d, want %d", what, codes[0], codes[1])
			}
		}
	})
}

func TestLeadersKeepServingWithoutAQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("t", 1, 3, nil)
		c.CreateTopic("single", 1, 1, nil)
		client := c.Client()
		want, alone := produce(t, client, "t", 0, 3), produce(t, client, "single", 0, 3)
		if _, err := kadm.NewClient(client).FetchOffsets(t.Context(), "g"); err != nil {
			t.Fatal(err)
		}
		c.AwaitSame()
		leader, only := c.Leader("t", 0), c.Leader("single", 0)
		c.Quorum.Crash(c.Quorum.Nodes[0])
		for range 300 {
			time.Sleep(100 * time.Millisecond)
			if offset, code := latestOffset(t, c, leader); offset != 3 || code != 0 || !leader.Status().Ready {
				t.Fatalf("an idle leader returns offset %d and error code %d; not ready: %q",
					offset, code, leader.Status().NotReady)
			}
		}
		want = append(want, produce(t, client, "t", 3, 3)...)
		same(t, want, consume(t, c, "t", len(want)))
		if _, err := kadm.NewClient(client).FetchOffsets(t.Context(), "g"); err != nil {
			t.Error(err)
		}

		c.Isolate(only)
		c.Await("the broker to be cut off", func() bool { return only.Status().CutOff })
		direct := c.Client(kgo.SeedBrokers(only.Name+":9092"), kgo.DisableIdempotentWrite())
		alone = append(alone, produce(t, direct, "single", 3, 3)...)
		same(t, alone, consume(t, c, "single", len(alone)))
	})
}

func TestRestartedBrokerIsInSyncOnlyInItsISRs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("t", 1, 3, nil)
		leader := c.Leader("t", 0)
		b := c.Brokers[leader.ID%3]
		third := 6 - leader.ID - b.ID
		if err := c.Terminate(b); err != nil {
			t.Fatal(err)
		}
		c.Quorum.Net.Partition(leader.Name, b.Name)
		c.Start(b)
		c.AwaitReady()
		time.Sleep(time.Minute)
		if reason := b.Status().OutOfSync; !strings.Contains(reason, "not in the ISR of t-0") {
			t.Fatalf("a broker that cannot reach its leader reports %q", reason)
		}
		c.Quorum.Net.Rejoin(leader.Name, b.Name)
		c.Await("the broker to be in sync", func() bool { return b.Status().OutOfSync == "" })

		dropFromISR(t, c, leader, b)
		c.AwaitSame()
		if reason := b.Status().OutOfSync; reason != "" || brokerd.CheckInSync(c.Image(), b.ID) == nil {
			t.Errorf("a replica that lags later changes the readiness to %q, or counts as in sync", reason)
		}

		c.Crash(b)
		c.Crash(c.Broker(third))
		c.AwaitISR("t", 0, leader.ID)
		c.Crash(leader)
		c.Start(b)
		c.Await("a replica without a leader not to count", func() bool { return b.Status().OutOfSync == "" })
	})
}

// Both intervals suit Kafka's session timeout of 9 s.
func TestIntervalsThatAreTooLongForTheSessionAreShortened(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, func(cfg *brokerd.Config) { cfg.HeartbeatInterval, cfg.FetchWaitMax = 4*time.Second, 4*time.Second })
		c.CreateTopic("t", 1, 3, nil)
		produce(t, c.Client(), "t", 0, 3)
		leader := c.Leader("t", 0)
		for i := range 150 {
			if time.Sleep(100 * time.Millisecond); i == 75 {
				c.Quorum.Crash(c.Quorum.Nodes[0])
			}
			if _, code := latestOffset(t, c, leader); code != 0 {
				t.Fatalf("request %d returns error code %d", i, code)
			}
		}
	})
}
