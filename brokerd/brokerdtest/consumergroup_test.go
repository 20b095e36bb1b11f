package brokerdtest_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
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
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

func oneOffsetsPartition(cfg *brokerd.Config) { cfg.OffsetsTopic.Partitions = 1 }

// crowd is a KIP-848 group whose members share a few connections.
type crowd struct {
	t       *testing.T
	clients []*kgo.Client
	members []*crowdMember
}

type crowdMember struct {
	id    string
	epoch int32
	owned []kmsg.ConsumerGroupHeartbeatRequestTopic
	// lost counts the partitions that it had to give up.
	lost int
}

func (m *crowdMember) partitions() []int32 {
	if len(m.owned) == 0 {
		return nil
	}
	return m.owned[0].Partitions
}

// sendHeartbeat sends a heartbeat, and retries while the coordinator moves or loads its partition. franz-go does that
// for other requests, but not for this one.
func sendHeartbeat(
	ctx context.Context, client *kgo.Client, req *kmsg.ConsumerGroupHeartbeatRequest,
) (*kmsg.ConsumerGroupHeartbeatResponse, error) {
	resp, err := req.RequestWith(ctx, client)
	for try := 0; try < 30 && (err != nil || kerr.IsRetriable(kerr.ErrorForCode(resp.ErrorCode))); try++ {
		time.Sleep(time.Second)
		// This request makes franz-go look for the coordinator again.
		if _, err = (&kmsg.HeartbeatRequest{Group: req.Group}).RequestWith(ctx, client); err != nil {
			continue
		}
		resp, err = req.RequestWith(ctx, client)
	}
	if err != nil {
		return nil, err
	}
	return resp, kerr.ErrorForCode(resp.ErrorCode)
}

// beat sends one heartbeat, and reports whether it changed the member.
func (m *crowdMember) beat(ctx context.Context, client *kgo.Client) (changed bool, err error) {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = "g", m.id, m.epoch, 60_000
	req.SubscribedTopicNames, req.Topics = []string{"t"}, append([]kmsg.ConsumerGroupHeartbeatRequestTopic{}, m.owned...)
	resp, err := sendHeartbeat(ctx, client, req)
	if err != nil {
		return false, err
	}
	before := m.partitions()
	m.epoch, m.owned = resp.MemberEpoch, nil
	for _, t := range resp.Assignment.Topics {
		m.owned = append(m.owned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
	}
	for _, p := range before {
		if !slices.Contains(m.partitions(), p) {
			m.lost++
		}
	}
	return m.epoch != req.MemberEpoch || !slices.Equal(before, m.partitions()), nil
}

// settle sends rounds of heartbeats until one changes nothing. It returns how many partitions members gave up.
func (c *crowd) settle() (moved int) {
	c.t.Helper()
	for changed := make([]bool, len(c.members)); ; {
		var wg sync.WaitGroup
		for first, client := range c.clients {
			wg.Go(func() {
				for i := first; i < len(c.members); i += len(c.clients) {
					var err error
					if changed[i], err = c.members[i].beat(c.t.Context(), client); err != nil {
						c.t.Errorf("member %d: %v", i, err)
						return
					}
				}
			})
		}
		if wg.Wait(); c.t.Failed() {
			c.t.FailNow()
		}
		if !slices.Contains(changed, true) {
			break
		}
		time.Sleep(2 * time.Second)
	}
	for _, m := range c.members {
		moved, m.lost = moved+m.lost, 0
	}
	return moved
}

func TestALargeGroupMovesOnlyWhatItMust(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: creates 2,002 partitions")
	}
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const members, partitions = 1000, 2002
		c := brokerdtest.New(t, 1, 3, oneOffsetsPartition)
		c.CreateTopic("t", partitions, 1, nil)
		g := &crowd{t: t}
		for range 20 {
			g.clients = append(g.clients, c.Client())
		}
		expect := func(event string, moved, size int) {
			t.Helper()
			got, owners := g.settle(), map[int32]bool{}
			for _, m := range g.members {
				if n := len(m.partitions()); n < 2 || n > 3 {
					t.Fatalf("after %s, %s has %d partitions", event, m.id, n)
				}
				for _, p := range m.partitions() {
					owners[p], size = true, size-1
				}
			}
			if got != moved || len(owners) != partitions || size != 0 {
				t.Fatalf("after %s, %d partitions have an owner and %d have moved, want %d", event, len(owners), got, moved)
			}
		}
		for i := range members {
			g.members = append(g.members, &crowdMember{id: fmt.Sprint("member-", i)})
		}
		g.settle()
		expect("the start", 0, partitions)

		epoch, coordinator := g.members[0].epoch, c.Leader(fsm.OffsetsTopic, 0)
		if err := c.Terminate(coordinator); err != nil {
			t.Fatal(err)
		}
		expect("the coordinator's shutdown", 0, partitions)
		c.Start(coordinator)
		c.AwaitReady()
		expect("its restart", 0, partitions)
		c.Crash(c.Leader(fsm.OffsetsTopic, 0))
		expect("the next coordinator's crash", 0, partitions)
		if g.members[0].epoch != epoch {
			t.Fatalf("the restarts have changed the epoch from %d to %d", epoch, g.members[0].epoch)
		}

		g.members = append(g.members, &crowdMember{id: "newcomer"})
		expect("a join", 2, partitions)
	})
}

// application runs franz-go consumers of topic t in group g. It fails the test if two own a partition at once.
type application struct {
	t *testing.T
	c *brokerdtest.Cluster

	mu sync.Mutex
	// mu guards the following. read counts how often each value was read.
	owners map[int32]string
	read   map[string]int
}

// start starts a consumer, and returns the function that stops it.
func (a *application) start(name string, opts ...kgo.Opt) (stop func()) {
	own := func(owner string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
			a.mu.Lock()
			defer a.mu.Unlock()
			for _, p := range topics["t"] {
				if other := a.owners[p]; other != "" && other != name {
					a.t.Errorf("I30: %s and %s own partition %d", other, name, p)
				}
				a.owners[p] = owner
			}
		}
	}
	client := a.c.Client(append(opts, kgo.ConsumerGroup("g"), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(own(name)), kgo.OnPartitionsRevoked(own("")), kgo.OnPartitionsLost(own("")))...)
	ctx, cancel := context.WithCancel(a.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			records := client.PollFetches(ctx).Records()
			if err := client.CommitRecords(context.WithoutCancel(ctx), records...); err != nil {
				a.t.Errorf("%s: commit: %v", name, err)
			}
			a.mu.Lock()
			for _, r := range records {
				a.read[string(r.Value)]++
			}
			a.mu.Unlock()
			client.AllowRebalance()
		}
	})
	stop = sync.OnceFunc(func() { cancel(); wg.Wait(); client.Close() })
	a.t.Cleanup(stop)
	return stop
}

// expect waits until the group is stable with this type and size. Then it writes to each partition, and checks that
// every value so far was read once.
func (a *application) expect(client *kgo.Client, kind string, members int) {
	a.t.Helper()
	time.Sleep(30 * time.Second)
	listed, err := kmsg.NewPtrListGroupsRequest().RequestWith(a.t.Context(), client)
	if err != nil || len(listed.Groups) != 1 ||
		listed.Groups[0].GroupType != kind || listed.Groups[0].GroupState != "Stable" {
		a.t.Fatalf("want a stable group of type %s, got %+v, %v", kind, listed, err)
	}
	a.mu.Lock()
	want := len(a.read) + len(a.owners)
	a.mu.Unlock()
	for p := range int32(6) {
		err := client.ProduceSync(a.t.Context(),
			&kgo.Record{Topic: "t", Partition: p, Value: fmt.Append(nil, want, p)}).FirstErr()
		if err != nil {
			a.t.Fatal(err)
		}
	}
	time.Sleep(10 * time.Second)
	a.mu.Lock()
	defer a.mu.Unlock()
	shares, reads := map[string]int{}, 0
	for _, owner := range a.owners {
		shares[owner]++
	}
	for _, n := range a.read {
		reads += n
	}
	if len(shares) != members || shares[""] > 0 || len(a.read) != want || reads != want {
		a.t.Fatalf("%d members of a %s group own %v, and have read %v of %d values", members, kind, a.owners, a.read, want)
	}
}

func TestAnApplicationChangesItsGroupProtocolWhileItRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, oneOffsetsPartition)
		c.CreateTopic("t", 6, 1, nil)
		a := &application{t: t, c: c, owners: map[int32]string{}, read: map[string]int{}}
		client := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		topic := kgo.ConsumeTopics("t")
		stopFirst, stopSecond := a.start("classic 1", topic), a.start("classic 2", topic)
		a.expect(client, "classic", 2)

		stopThird := a.start("new 1", topic, kgo.ServerSideBalancer())
		a.expect(client, "consumer", 3)
		stopFirst()
		stopSecond()
		stopFourth := a.start("new 2", kgo.ConsumeTopics("^t$"), kgo.ConsumeRegex(), kgo.ServerSideBalancer())
		a.expect(client, "consumer", 2)
		counts := c.Brokers[0].Status().Groups.Consumers
		if counts.Groups != 1 || counts.Members != 2 || counts.Expired != 0 {
			t.Errorf("the metrics have %+v", counts)
		}

		a.start("classic 3", topic)
		stopThird()
		a.expect(client, "consumer", 2)
		stopFourth()
		a.expect(client, "classic", 1)
	})
}

func TestGroupConfigsReachTheMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, func(cfg *brokerd.Config) {
			oneOffsetsPartition(cfg)
			cfg.Topics = topicconfig.Static{"group.consumer.heartbeat.interval.ms": "7000"}
		})
		client := c.Client()
		alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
		alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "consumer.session.timeout.ms", Value: new("55000")},
			},
		}}
		if resp, err := alter.RequestWith(t.Context(), client); err != nil || resp.Resources[0].ErrorCode != 0 {
			t.Fatalf("%+v, %v", resp, err)
		}
		join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		join.Group, join.MemberID, join.RebalanceTimeoutMillis = "g", "m", 1000
		join.SubscribedTopicNames, join.Topics = []string{"t"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		if resp, err := sendHeartbeat(t.Context(), client, join); err != nil || resp.HeartbeatIntervalMillis != 7000 {
			t.Fatalf("%+v, %v", resp, err)
		}
		for _, step := range []struct {
			wait    time.Duration
			members int
		}{{54 * time.Second, 1}, {2 * time.Second, 0}} {
			time.Sleep(step.wait)
			groups, err := kadm.NewClient(client).DescribeConsumerGroups(t.Context(), "g")
			if g := groups["g"]; err != nil || g.Err != nil || len(g.Members) != step.members {
				t.Fatalf("want %d members, got %+v, %v", step.members, g, err)
			}
		}
	})
}
