package brokerdtest_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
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
	"github.com/skiffmq/skiff/fsm/access"
)

// racks has three brokers in three racks. Broker 1 leads t-0, and the consumers are in the rack of broker 2.
type racks struct {
	*txnCluster
	leader, near *brokerdtest.Broker
	producer     *kgo.Client
	written      []string
}

func inRacks(t *testing.T, change func(*brokerd.Config), test func(c *racks)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &racks{txnCluster: &txnCluster{t: t}}
		c.Cluster = brokerdtest.New(t, 1, 3, func(cfg *brokerd.Config) {
			cfg.Rack, cfg.HasRack, cfg.FollowerReads = fmt.Sprint("r", cfg.NodeID), true, true
			cfg.OffsetsTopic.Partitions, cfg.TransactionsTopic.Partitions = 1, 1
			if change != nil {
				change(cfg)
			}
		})
		c.leader, c.near = c.Broker(1), c.Broker(2)
		for _, b := range c.Brokers { // a client that retries at once must not stop the virtual clock
			c.Quorum.Net.Delay(b.Name, "client", time.Millisecond)
		}
		c.create("t")
		// kgo holds a mutex while it waits for a producer id, which would stop the virtual clock.
		c.producer = c.Client(kgo.DisableIdempotentWrite(), kgo.ProducerLinger(0))
		c.write()
		test(c)
	})
}

func (c *racks) create(topic string) {
	c.t.Helper()
	resp := askBroker[*kmsg.CreateTopicsResponse](c.t, c.Cluster,
		c.leader, &kmsg.CreateTopicsRequest{Version: 5, TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{{
			Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2, 3}}},
		}}})
	wantError(c.t, "CreateTopics", kerr.ErrorForCode(resp.Topics[0].ErrorCode), nil)
	c.AwaitSame()
}

func (c *racks) write() {
	c.t.Helper()
	c.written = append(c.written, produce(c.t, c.producer, "t", len(c.written), 1)...)
}

// rackReader fails instead of resetting its position.
type rackReader struct {
	c      *racks
	client *kgo.Client
	got    []string
}

func (c *racks) newReader(options ...kgo.Opt) *rackReader {
	return &rackReader{c: c, client: c.Client(append(options, kgo.Rack("r2"), kgo.ConsumeTopics("t"),
		kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.AlwaysRetryEOF())...)}
}

// catchUp checks that the reader gets exactly what was written, in time.
func (r *rackReader) catchUp(within time.Duration) {
	r.c.t.Helper()
	ctx, cancel := context.WithTimeout(r.c.t.Context(), within)
	defer cancel()
	for len(r.got) < len(r.c.written) {
		fetches := r.client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			r.c.t.Fatalf("read %q of %q: %v", r.got, r.c.written, err)
		}
		fetches.EachRecord(func(record *kgo.Record) { r.got = append(r.got, string(record.Value)) })
	}
	if !slices.Equal(r.got, r.c.written) {
		r.c.t.Fatalf("read %q, want %q", r.got, r.c.written)
	}
}

// wantFrom writes a record, and checks that b serves it to the reader.
func (r *rackReader) wantFrom(b *brokerdtest.Broker, within time.Duration) {
	r.c.t.Helper()
	r.catchUp(within)
	before := b.Status().Kafka.Traffic.BytesOut
	r.c.write()
	if r.catchUp(within); b.Status().Kafka.Traffic.BytesOut == before {
		r.c.t.Fatalf("%s did not serve the record", b.Name)
	}
}

// fetch asks one broker for t-0, and waits for up to 10 s.
func (c *racks) fetch(b *brokerdtest.Broker, change func(*kmsg.FetchRequest)) kmsg.FetchResponseTopicPartition {
	c.t.Helper()
	p := kmsg.NewFetchRequestTopicPartition()
	p.PartitionMaxBytes = 1 << 20
	req := &kmsg.FetchRequest{
		Version: 12, ReplicaID: -1, Rack: "r2", SessionEpoch: -1, MaxWaitMillis: 10_000, MinBytes: 1, MaxBytes: 1 << 20,
		Topics: []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{p}}},
	}
	if change != nil {
		change(req)
	}
	return askBroker[*kmsg.FetchResponse](c.t, c.Cluster, b, req).Topics[0].Partitions[0]
}

func atOffset(offset int64) func(*kmsg.FetchRequest) {
	return func(req *kmsg.FetchRequest) { req.Topics[0].Partitions[0].FetchOffset = offset }
}

// wantAnswer checks a response that must not wait.
func (c *racks) wantAnswer(b *brokerdtest.Broker, change func(*kmsg.FetchRequest), want string) {
	c.t.Helper()
	begun := time.Now()
	p := c.fetch(b, change)
	got := fmt.Sprintf("error %d, replica %d, records %t", p.ErrorCode, p.PreferredReadReplica, len(p.RecordBatches) > 0)
	if got != want || time.Since(begun) > time.Second {
		c.t.Errorf("%s responds with %q after %s, want %q at once", b.Name, got, time.Since(begun), want)
	}
}

const (
	served     = "error 0, replica -1, records true"
	redirected = "error 0, replica 2, records false"
	sentBack   = "error 6, replica 1, records false"
	refused    = "error 6, replica -1, records false"
)

func TestTheLeaderRedirectsAConsumerToItsRack(t *testing.T) {
	inRacks(t, func(cfg *brokerd.Config) {
		cfg.FollowerReads = cfg.NodeID != 3 // like a broker of an older release
	}, func(c *racks) {
		inRack := func(rack string) func(*kmsg.FetchRequest) { return func(req *kmsg.FetchRequest) { req.Rack = rack } }
		c.wantAnswer(c.leader, nil, redirected)
		c.wantAnswer(c.leader, atOffset(1), redirected)
		c.wantAnswer(c.leader, atOffset(2), "error 1, replica -1, records false")
		for _, rack := range []string{"", "r1", "r3", "r4"} {
			c.wantAnswer(c.leader, inRack(rack), served)
		}
		c.wantAnswer(c.near, nil, served)
		c.wantAnswer(c.near, atOffset(2), sentBack)
		c.wantAnswer(c.near, func(req *kmsg.FetchRequest) { req.Version = 10 }, refused)
		c.wantAnswer(c.Broker(3), inRack("r3"), refused)
		if _, code := latestOffset(c.t, c.Cluster, c.near); code != kerr.NotLeaderForPartition.Code {
			c.t.Errorf("a follower responds to ListOffsets with %d", code)
		}
		leader, near := scrape(c.t, c.leader), scrape(c.t, c.near)
		const bytes, redirects = "skiff_broker_consumer_bytes_total ", "skiff_broker_fetch_redirects_total "
		batch := near[bytes+"same_rack"]
		got := []float64{
			leader[bytes+"same_rack"], leader[bytes+"other_rack"], leader[bytes+"unknown"],
			leader[redirects+"follower"], near[redirects+"leader"],
		}
		want := []float64{batch, 2 * batch, batch, 2, 1}
		if batch == 0 || !slices.Equal(got, want) || near["kafka_server_brokertopicmetrics_bytesout_total"] != batch {
			c.t.Errorf("the metrics are %v, want %v", got, want)
		}
	})
}

func TestTheLeaderDoesNotRedirectToAFollowerWithoutTheListener(t *testing.T) {
	inRacks(t, func(cfg *brokerd.Config) {
		if cfg.NodeID == 1 {
			cfg.Listeners = append(cfg.Listeners, brokerd.Listener{Name: "OUTSIDE", Address: "b1:9094"})
		}
	}, func(c *racks) {
		req := &kmsg.FetchRequest{Version: 11, ReplicaID: -1, Rack: "r2", MaxBytes: 1, Topics: []kmsg.FetchRequestTopic{
			{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}},
		}}
		for address, want := range map[string]int32{"b1:9092": 2, "b1:9094": -1} {
			resp, err := c.dial(address).Request(c.t.Context(), req)
			if err != nil || resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].PreferredReadReplica != want {
				c.t.Errorf("%s responds with %+v, %v; want replica %d", address, resp, err, want)
			}
		}
	})
}

// The follower must learn the high watermark at once, and not with the response to its next long poll.
func TestASingleRecordReachesAFollowersConsumerAtOnce(t *testing.T) {
	for name, flush := range map[string]string{"in memory": "1000", "durable": "1"} {
		t.Run(name, func(t *testing.T) {
			inRacks(t, nil, func(c *racks) {
				if _, err := kadm.NewClient(c.producer).AlterTopicConfigs(c.t.Context(),
					[]kadm.AlterConfig{{Name: "flush.messages", Value: &flush}}, "t"); err != nil {
					c.t.Fatal(err)
				}
				c.Quorum.Net.Delay("b3", "b1", time.Millisecond) // so another follower's fetch raises the high watermark
				r := c.newReader()
				r.catchUp(time.Second)
				for range 12 { // longer than a follower may be without a response
					time.Sleep(time.Second + time.Millisecond)
					r.wantFrom(c.near, 10*time.Millisecond)
				}
				if s := c.near.Status().Kafka.Racks; s.ToLeader > 0 {
					c.t.Errorf("the follower sent the consumer back: %+v", s)
				}
			})
		})
	}
}

func TestANewHighWatermarkCostsOneFetchAndOnlyWithTheSelector(t *testing.T) {
	for selector, want := range map[bool]int64{false: 2, true: 4} {
		t.Run(fmt.Sprint(selector), func(t *testing.T) {
			inRacks(t, func(cfg *brokerd.Config) { cfg.FollowerReads = selector }, func(c *racks) {
				c.Quorum.Net.Delay("b3", "b1", time.Millisecond)
				time.Sleep(10 * time.Millisecond)
				fetches := func() int64 { return c.leader.Status().Kafka.FollowerFetches.Work.Requests }
				before := fetches()
				c.write()
				if time.Sleep(10 * time.Millisecond); fetches()-before != want {
					c.t.Errorf("two followers fetched %d times for one record, want %d", fetches()-before, want)
				}
			})
		})
	}
}

func TestAFollowerShowsNoRecordThatAnotherFollowerLacks(t *testing.T) {
	inRacks(t, nil, func(c *racks) {
		c.Quorum.Net.Partition("b1", "b3")
		produce(c.t, c.Client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite()), "t", 1, 1)
		if p := c.fetch(c.near, atOffset(1)); p.ErrorCode != 0 || p.HighWatermark != 1 || len(p.RecordBatches) > 0 {
			c.t.Errorf("I32: the follower returns %+v", p)
		}
		c.Quorum.Net.Rejoin("b1", "b3")
		if p := c.fetch(c.near, atOffset(1)); p.HighWatermark != 2 || len(p.RecordBatches) == 0 {
			c.t.Errorf("after the record is replicated, the follower returns %+v", p)
		}
	})
}

func TestReadCommittedFromAFollower(t *testing.T) {
	inRacks(t, nil, func(c *racks) {
		r, p := c.newReader(kgo.FetchIsolationLevel(kgo.ReadCommitted())), c.newProducer("a", true)
		r.wantFrom(c.near, time.Second)
		for _, commit := range []bool{false, true, false} {
			p.write(0, fmt.Sprint("commit ", commit))
			ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
			if early := r.client.PollFetches(ctx).Records(); len(early) > 0 {
				c.t.Fatalf("I25: read %q of an open transaction", early[0].Value)
			}
			cancel()
			if wantError(c.t, "EndTxn", p.end(commit), nil); commit {
				c.written = append(c.written, "commit true")
			}
			r.wantFrom(c.near, 20*time.Millisecond)
		}
		c.newReader(kgo.FetchIsolationLevel(kgo.ReadCommitted())).catchUp(time.Second)
		if n := c.leader.Status().Kafka.Racks.OtherBytes; n > 0 {
			c.t.Errorf("the leader served %d bytes", n)
		}
	})
}

// franz-go stays with a follower for 30 minutes, whatever error it gets there.
func TestAConsumerLeavesAFollowerThatCannotServeIt(t *testing.T) {
	disks := map[string]*badDisk{}
	faults := map[string]func(c *racks){
		"killed":              func(c *racks) { c.Crash(c.near) },
		"stopped":             func(c *racks) { wantError(c.t, "stop", c.Terminate(c.near), nil) },
		"isolated":            func(c *racks) { c.Isolate(c.near) },
		"cut from the leader": func(c *racks) { c.Quorum.Net.Partition("b1", "b2") },
		"cut from the quorum": func(c *racks) { cutFromQuorum(c.Cluster, c.near); c.AwaitISR("t", 0, 1, 3) },
		"moved away":          func(c *racks) { move(c.t, c.Cluster, "t", 1, 3) },
		"failed disk":         func(c *racks) { disks["failed disk"].breakBelow(c.near.Dir) },
	}
	for name := range faults {
		disks[name] = &badDisk{}
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			inRacks(t, func(cfg *brokerd.Config) {
				cfg.LogFS, cfg.Dirs = disks[name], append(cfg.Dirs, cfg.Dirs[0]+"-spare")
				cfg.Cordoned, cfg.MetadataDir = cfg.Dirs[1:], cfg.Dirs[0]+"-metadata"
			}, func(c *racks) {
				r := c.newReader()
				r.wantFrom(c.near, time.Second)
				c.write() // the client buffers this record and sends no fetch, so it misses the start of the fault
				time.Sleep(10 * time.Millisecond)
				fault(c)
				if name == "isolated" {
					// It cannot learn of its fencing, and serves until the leader has been silent for this long.
					time.Sleep(8 * time.Second)
				}
				// With acks=all, the producer would retry during the fault and write the record twice.
				c.written = append(c.written,
					produce(c.t, c.Client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite()), "t", len(c.written), 1)...)
				c.AwaitISR("t", 0, 1, 3)
				r.wantFrom(c.leader, 10*time.Second)
			})
		})
	}
}

func TestAConsumerReturnsToItsRack(t *testing.T) {
	inRacks(t, nil, func(c *racks) {
		c.create(fsm.OffsetsTopic)
		r := c.newReader()
		r.wantFrom(c.near, time.Second)
		wantError(c.t, "stop", c.Terminate(c.near), nil)
		c.AwaitSame() // a write that waits while the leader epoch rises fails, and this producer would store it twice
		r.wantFrom(c.leader, 10*time.Second)
		if p := c.Partition(fsm.OffsetsTopic, 0); p.LeaderEpoch != 0 || len(p.ISR) != 2 {
			c.t.Errorf("the coordinator's partition is %+v, want it in its first leader epoch", p)
		}
		c.Start(c.near)
		c.AwaitISR("t", 0, 1, 2, 3)
		time.Sleep(6 * time.Second) // the client's fetch waits for 5 s
		r.wantFrom(c.near, time.Second)
		c.Crash(c.leader)
		c.write()
		r.wantFrom(c.near, 10*time.Second)
	})
}

func TestAFollowerEndsWaitingFetchesWhenItStopsServing(t *testing.T) {
	inRacks(t, func(cfg *brokerd.Config) { cfg.LagMax, cfg.FetchWaitMax = 2*time.Second, 100*time.Millisecond }, func(c *racks) {
		// On an idle partition a follower stays in the ISR, however long it is silent.
		c.Quorum.Net.Partition("b1", "b2")
		time.Sleep(time.Second)
		c.wantAnswer(c.near, nil, sentBack)
		c.wantAnswer(c.leader, nil, served)
		c.Quorum.Net.Rejoin("b1", "b2")
		time.Sleep(time.Second)
		c.wantAnswer(c.leader, nil, redirected)
		moving := make(chan struct{})
		time.AfterFunc(100*time.Millisecond, func() { defer close(moving); move(c.t, c.Cluster, "t", 1, 3) })
		c.wantAnswer(c.near, atOffset(1), sentBack)
		<-moving
	})
}

// Without the quorum, followers keep serving for as long as their leader responds.
func TestAFollowerServesWithoutTheQuorum(t *testing.T) {
	inRacks(t, nil, func(c *racks) {
		r := c.newReader()
		for _, b := range c.Brokers {
			cutFromQuorum(c.Cluster, b)
		}
		time.Sleep(time.Minute)
		r.wantFrom(c.near, time.Second)
	})
}

func TestAConsumerReadsPastAFollowersCorruptBatch(t *testing.T) {
	inRacks(t, nil, func(c *racks) {
		noRepair := []kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("3")}}
		_, err := kadm.NewClient(c.producer).AlterTopicConfigs(c.t.Context(), noRepair, "t")
		wantError(c.t, "alter", err, nil)
		files, err := filepath.Glob(filepath.Join(c.near.Dir, "partitions", "*", "*.log"))
		if err != nil || len(files) != 1 {
			c.t.Fatal(files, err)
		}
		content, err := os.ReadFile(files[0])
		if err != nil {
			c.t.Fatal(err)
		}
		wantError(c.t, "overwrite", os.WriteFile(files[0], make([]byte, len(content)), 0o600), nil)
		c.newReader().wantFrom(c.leader, 10*time.Second)
	})
}

func TestQuotasAndACLsApplyOnAFollower(t *testing.T) {
	inRacks(t, func(cfg *brokerd.Config) { cfg.Access = access.Settings{Enabled: true, AllowIfNoACL: true} }, func(c *racks) {
		admin := kadm.NewClient(c.producer)
		if _, err := admin.AlterClientQuotas(c.t.Context(), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "client-id"}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: fsm.ConsumerByteRate, Value: 5}},
		}}); err != nil {
			c.t.Fatal(err)
		}
		c.AwaitSame()
		if c.newReader().catchUp(time.Minute); c.near.Status().Kafka.Throttled == 0 {
			c.t.Error("the follower did not throttle its consumer")
		}
		_, err := admin.CreateACLs(c.t.Context(),
			kadm.NewACLs().Topics("t").ResourcePatternType(kadm.ACLPatternLiteral).Deny("User:ANONYMOUS").Operations(kadm.OpRead))
		if err != nil {
			c.t.Fatal(err)
		}
		c.AwaitSame()
		for _, b := range c.Brokers {
			if p := c.fetch(b, nil); p.ErrorCode != kerr.TopicAuthorizationFailed.Code || p.PreferredReadReplica != -1 {
				c.t.Errorf("%s responds with %+v", b.Name, p)
			}
		}
	})
}
