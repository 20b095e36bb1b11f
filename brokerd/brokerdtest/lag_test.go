package brokerdtest_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/brokerd/series"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
)

// lagRound is enough for one complete round of the lag sampler, also if a leader does not respond.
const lagRound = 16 * time.Second

// commitAt commits one offset for each partition of a topic, starting with partition 0.
func commitAt(t *testing.T, c *brokerdtest.Cluster, admin *kadm.Client, group, topic string, at ...int64) {
	t.Helper()
	var offsets kadm.Offsets
	for i, offset := range at {
		offsets.AddOffset(topic, int32(i), offset, -1)
	}
	c.Await("the commit of "+group, func() bool { return admin.CommitAllOffsets(t.Context(), group, offsets) == nil })
}

// scrapeLag returns the series of groups from all brokers, and fails if two brokers have the same one.
func scrapeLag(t *testing.T, c *brokerdtest.Cluster) map[string]float64 {
	t.Helper()
	all := map[string]float64{}
	for _, b := range c.Running() {
		for key, value := range scrape(t, b) {
			if _, name, ok := strings.Cut(key, "_consumergroup_"); ok {
				if _, twice := all[name]; twice {
					t.Fatalf("two brokers report %s", key)
				}
				all[name] = value
			}
		}
	}
	return all
}

// absent is the expected value of a series that must not exist.
const absent = -1e9

func wantSeries(t *testing.T, got, want map[string]float64) {
	t.Helper()
	for name, value := range want {
		if n, exists := got[name]; exists != (value != absent) || exists && n != value {
			t.Errorf("%s is %v (exists: %t), want %v", name, n, exists, value)
		}
	}
}

func TestLagCountsMarkersButTheyHaveNoAge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTxnCluster(t, 2, nil)
		p, admin := c.newProducer("p", true), kadm.NewClient(c.Client())
		for range 2 { // each partition gets a record, a marker, a record and a marker
			p.write(0, "v")
			p.write(1, "v")
			wantError(t, "EndTxn", p.end(true), nil)
			time.Sleep(100 * time.Second)
		}
		for group, offsets := range map[string][]int64{
			"first": {0, 3}, "second": {3, 1}, "done": {3, 3}, "beyond": {9, 2}, "partly": {-1, 4},
		} {
			commitAt(t, c.Cluster, admin, group, "t", offsets...)
		}
		time.Sleep(lagRound)
		got := scrapeLag(t, c.Cluster)
		wantSeries(t, got, map[string]float64{
			"lag first 0 t": 4, "lag first 1 t": 1, "lag_sum first t": 5,
			"current_offset first 1 t": 3, "members first": 0, "lag_unknown_partitions first t": 0,
			"lag_sum done t": 2, "lag_seconds done t": 0, "lag beyond 0 t": -5,
			"lag_sum beyond t": 2, "lag partly 0 t": absent, "lag_sum partly t": 0,
		})
		first, second := got["lag_seconds first t"], got["lag_seconds second t"]
		apartMs := math.Round(1000 * (first - second))
		if second < 100 || second > 120 || apartMs < 100_000 || apartMs > 101_000 {
			t.Errorf("the oldest records are %v s and %v s old, want about 210 and 110", first, second)
		}

		var before kadm.Offsets
		before.AddOffset("t", 0, 2, -1)
		if deleted, err := admin.DeleteRecords(t.Context(), before); err != nil || deleted.Error() != nil {
			t.Fatal(deleted, err)
		}
		time.Sleep(lagRound)
		got = scrapeLag(t, c.Cluster)
		if age := got["lag_seconds first t"]; got["lag first 0 t"] != 4 || age < 100 || age > 140 {
			t.Errorf("below the log start offset: %v", got)
		}
		wantSeries(t, scrape(t, c.Leader("t", 0)), map[string]float64{
			"kafka_topic_partition_oldest_offset 0 t": 2, "kafka_topic_partition_current_offset 0 t": 4,
			"kafka_topic_partition_current_offset 1 t": absent, "kafka_topic_partitions t": 2,
		})

		if _, err := admin.DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		c.CreateTopic("t", 2, 2, nil)
		time.Sleep(lagRound)
		if got := scrapeLag(t, c.Cluster); len(got) > 0 {
			t.Errorf("the offsets of a deleted topic have series: %v", got)
		}
	})
}

func TestOneBrokerReportsAGroupThroughAFailover(t *testing.T) {
	t.Parallel()
	for name, replace := range map[string]func(*testing.T, *brokerdtest.Cluster, *brokerdtest.Broker){
		"isolated": func(_ *testing.T, c *brokerdtest.Cluster, b *brokerdtest.Broker) { c.Isolate(b) },
		"moved": func(t *testing.T, c *brokerdtest.Cluster, b *brokerdtest.Broker) {
			move(t, c, fsm.OffsetsTopic, elsewhere(c, []int32{b.ID})...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := brokerdtest.New(t, 1, 3, oneOffsetsPartition)
				c.CreateTopic("t", 1, 3, nil)
				produce(t, c.Client(), "t", 0, 10)
				commitAt(t, c, kadm.NewClient(c.Client()), "g", "t", 3)
				time.Sleep(lagRound)
				old := c.Leader(fsm.OffsetsTopic, 0)
				wantSeries(t, scrape(t, old), map[string]float64{"kafka_consumergroup_lag g 0 t": 7})
				replace(t, c, old)
				c.Await("a new coordinator", func() bool { return c.Leader(fsm.OffsetsTopic, 0) != old })
				for range 20 {
					time.Sleep(time.Second)
					if _, stale := scrape(t, old)["kafka_consumergroup_current_offset g 0 t"]; stale {
						t.Fatal("the old coordinator still reports the group")
					}
				}
				wantSeries(t, scrapeLag(t, c), map[string]float64{"lag g 0 t": 7})
			})
		})
	}
}

func TestUnknownLagIsAbsent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTxnCluster(t, 2, nil)
		produce(t, c.Client(kgo.RecordPartitioner(kgo.RoundRobinPartitioner())), "t", 0, 10)
		commitAt(t, c.Cluster, kadm.NewClient(c.Client()), "g", "t", 1, 1)
		local, remote := "lag g 0 t", "lag g 1 t"
		if c.Leader("t", 0) != c.Leader(fsm.OffsetsTopic, 0) {
			local, remote = remote, local
		}
		known := map[string]float64{local: 4, remote: 4, "lag_sum g t": 8, "lag_unknown_partitions g t": 0}
		time.Sleep(lagRound)
		wantSeries(t, scrapeLag(t, c.Cluster), known)

		c.lost.Store(int32(kmsg.ListOffsets))
		time.Sleep(lagRound)
		begun := time.Now()
		wantSeries(t, scrapeLag(t, c.Cluster), map[string]float64{
			local: 4, remote: absent, "lag_sum g t": absent, "lag_seconds g t": absent,
			"lag_unknown_partitions g t": 1, "current_offset g 1 t": 1,
		})
		if took := time.Since(begun); took > 0 {
			t.Errorf("the scrape waited for %s", took)
		}

		c.lost.Store(0)
		time.Sleep(lagRound)
		wantSeries(t, scrapeLag(t, c.Cluster), known)
	})
}

// The brokers have no right on topics. A client that sends the request of a coordinator gains nothing.
func TestLagNeedsOnlyClusterAction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		users := map[string]fsm.Secret{"broker": "pencil", "eve": "pencil"}
		c := brokerdtest.New(t, 1, 2, func(cfg *brokerd.Config) {
			addInternalListener(cfg)
			cfg.Listeners[1].Security.SASL = sasl.NewServer(sasl.Config{Mechanisms: []string{sasl.Plain}, Passwords: users},
				cfg.Logger)
			cfg.InterBroker, cfg.InterBrokerSASL = "INTERNAL", plain.Auth{User: "broker", Pass: "pencil"}.AsMechanism()
			cfg.Access, cfg.OffsetsTopic.Partitions = access.Settings{Enabled: true, SuperUsers: []string{"User:ANONYMOUS"}}, 1
		})
		admin := kadm.NewClient(c.Client())
		if created, err := admin.CreateACLs(t.Context(),
			kadm.NewACLs().Allow("User:broker").Clusters().ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpClusterAction)); err != nil ||
			created[0].Err != nil {
			t.Fatal(created, err)
		}
		c.CreateTopic("t", 2, 2, nil)
		produce(t, c.Client(kgo.RecordPartitioner(kgo.RoundRobinPartitioner())), "t", 0, 10)
		commitAt(t, c, admin, "g", "t", 1, 1)
		time.Sleep(lagRound)
		if got := scrapeLag(t, c); got["lag_sum g t"] != 8 || got["lag_seconds g t"] < 10 {
			t.Errorf("%v", got)
		}

		req := &kmsg.ListOffsetsRequest{Version: 6, Topics: []kmsg.ListOffsetsRequestTopic{
			{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}}},
		}}
		req.UnknownTags.Set(20005, []byte{1})
		eve := c.Client(kgo.SeedBrokers(c.Leader("t", 0).Name+":9094"),
			kgo.SASL(plain.Auth{User: "eve", Pass: "pencil"}.AsMechanism()))
		resp, err := req.RequestWith(t.Context(), eve.SeedBrokers()[0])
		if err != nil {
			t.Fatal(err)
		}
		wantError(t, "ListOffsets", kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode), kerr.TopicAuthorizationFailed)
	})
}

// sumOf returns the number and the sum of a metric's series.
func sumOf(all map[string]float64, metric string) (n int, sum float64) {
	for key, value := range all {
		if strings.HasPrefix(key, metric+" ") {
			n, sum = n+1, sum+value
		}
	}
	return n, sum
}

func TestClientsCannotAddSeriesAboveTheLimits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, func(cfg *brokerd.Config) {
			cfg.Series, cfg.OffsetsTopic.Partitions = series.Limits{Topics: 4, Partitions: 5}, 3
		})
		b, client := c.Brokers[0], c.Client()
		admin, topics := kadm.NewClient(client), 0
		add := func(names ...string) map[string]float64 {
			for _, name := range names {
				topic := name
				if topics++; name != "other" {
					topic = fmt.Sprint("t", topics)
				}
				c.CreateTopic(topic, 2, 1, nil)
				produce(t, c.Client(kgo.ClientID(topic)), topic, 0, 3)
				commitAt(t, c, admin, name, topic, 0, 0)
			}
			time.Sleep(lagRound)
			return scrape(t, b)
		}
		few := add("other", series.Other, "invalid \xff", strings.Repeat("long", 1000))
		wantSeries(t, few, map[string]float64{"skiff_broker_metrics_topics_over_limit lag": 0, "skiff_broker_metrics_topics_without_partitions lag": 2})
		some := add("a", "b")
		var names []string
		for i := range 30 {
			names = append(names, fmt.Sprint("g", i))
		}
		many := add(names...)
		for metric, want := range map[string][2]float64{
			"skiff_broker_topic_messages_in_total": {5, 108}, "kafka_consumergroup_lag_sum": {5, 108}, "kafka_consumergroup_lag": {7, 108},
		} {
			if n, sum := sumOf(many, metric); float64(n) != want[0] || sum != want[1] {
				t.Errorf("%s has %d series with the sum %v, want %v", metric, n, sum, want)
			}
		}
		if _, size := sumOf(many, "kafka_log_log_size"); size != many["kafka_server_brokertopicmetrics_bytesin_total"] {
			t.Errorf("the sizes add up to %v, and %v bytes were appended", size, many["kafka_server_brokertopicmetrics_bytesin_total"])
		}
		if len(many) > len(some)+5 { // which topics are listed by partition depends on their sizes
			t.Errorf("30 more topics and groups raised the series from %d to %d", len(some), len(many))
		}
		wantSeries(t, many, map[string]float64{
			"skiff_broker_topic_messages_in_total other": 3, "skiff_broker_topic_messages_in_total (other)": 96, "kafka_consumergroup_lag_sum other other": 3,
			"kafka_consumergroup_lag_sum (other) t2": 3, "kafka_consumergroup_lag_sum (other) (other)": 96,
			"skiff_broker_metrics_topics_over_limit traffic": 32, "skiff_broker_metrics_topics_over_limit lag": 32, "skiff_broker_metrics_topics_over_limit log": 33,
		})

		// A deleted topic frees its series. The sum of the others does not decrease.
		if _, err := admin.DeleteTopics(t.Context(), "other", "t9"); err != nil {
			t.Fatal(err)
		}
		c.AwaitSame()
		scrape(t, b)
		produce(t, client, "t10", 0, 1)
		wantSeries(t, scrape(t, b), map[string]float64{
			"skiff_broker_topic_messages_in_total t10": 1, "skiff_broker_topic_messages_in_total (other)": 96, "skiff_broker_metrics_topics_over_limit traffic": 30,
		})
	})
}
