package console

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/sample"
	"github.com/skiffmq/skiff/fsm/access"
)

// appendTo writes records to partition 0. Only the leader acknowledges them.
func (s *site) appendTo(topic string, records int) {
	s.t.Helper()
	cl := s.cluster.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	defer cl.Close()
	for range records {
		if err := cl.ProduceSync(s.t.Context(), &kgo.Record{Topic: topic, Value: []byte("value")}).FirstErr(); err != nil {
			s.t.Fatal(err)
		}
	}
}

// lacks fails if the text of a page has one of the texts.
func (s *site) lacks(r response, texts ...string) {
	s.t.Helper()
	for _, text := range texts {
		if strings.Contains(r.Text, text) {
			s.t.Errorf("the page has %q: %s", text, r.Text)
		}
	}
}

func TestPagesNameTheBrokerThatIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.cluster.CreateTopic("orders", 3, 3, map[string]*string{"retention.ms": new("3600000")})
		s.appendTo("orders", 7)
		first := s.cluster.Leader("orders", 0)
		broker, healthy := fmt.Sprint("/brokers/", first.ID), fmt.Sprint("?at=", s.offset())
		s.await("/topics", "Everything works.", "orders healthy 3 3", "511 B 1.5 KiB")
		s.await("/topics/orders", "All partitions are healthy.", "0 7 511 B",
			"retention.ms 3600000 1h this topic", "with the default value")
		s.await("/topics/orders/0", "orders-0 is healthy.", "in sync 7 0 511 B", "topic orders was created")
		s.await(broker, "is healthy.", "orders-0 leader", "511 B", "applied up to", "sampled by the console since")

		s.cluster.Crash(first)
		down := fmt.Sprintf("because broker %d is down.", first.ID)
		s.await("/topics/orders/0", "orders-0 is under-replicated, "+down, "2 of its 3 replicas are in sync",
			fmt.Sprintf("Broker %d was fenced at ", first.ID),
			"Start it", fmt.Sprint("skiff explain broker ", first.ID), "out of sync down", fmt.Sprintf("leader %d → ", first.ID))
		s.await("/topics/orders", "3 of 3 partitions are under-replicated, "+down)
		s.await("/topics", "orders 3 under-replicated")
		s.await("/brokers", fmt.Sprintf("Free disk Broker %d down", first.ID), "3 out of sync")
		s.await(broker, fmt.Sprintf("Broker %d is down.", first.ID), "does not report its disks",
			"cannot report the values of its file")

		var partition partitionData
		s.json("/topics/orders/0", &partition)
		epochs := partition.LeaderEpochs
		if len(epochs) != 2 || epochs[0].Leader != partition.Leader || epochs[0].Epoch != partition.LeaderEpoch ||
			epochs[1].Leader != first.ID || epochs[1].Offset == 0 || epochs[0].Offset <= epochs[1].Offset {
			t.Errorf("got the leader epochs %+v", epochs)
		}

		for _, path := range []string{"/topics", "/topics/orders", "/topics/orders/0", "/brokers", broker} {
			s.lacks(s.await(path+healthy, "have no history"), "511 B", "down", "under-replicated", "sampled", "Commands")
		}
		s.await("/topics/orders"+healthy, "retention.ms 3600000", "only dynamic configs")
		for _, path := range []string{"/topics/typo", "/topics/orders/3", "/topics/orders/x", "/brokers/9", "/topics/%3Cscript%3E%FF/0"} {
			if r := s.get(path); r.Status != http.StatusNotFound {
				t.Errorf("%s: got the status %d: %s", path, r.Status, r.Text)
			}
		}
	})
}

func TestPartitionPageNamesABrokenLinkAndTheLag(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, brokerdtest.New(t, 1, 2, nil), nil)
		s.cluster.CreateTopic("orders", 1, 2, map[string]*string{"min.insync.replicas": new("1")})
		leader := s.cluster.Leader("orders", 0)
		follower := s.cluster.Broker(3 - leader.ID)
		s.cluster.Quorum.Net.Partition(leader.Name, follower.Name)
		s.appendTo("orders", 5)
		s.await("/topics/orders/0", fmt.Sprintf("orders-0 is under-replicated, because broker %d is unable to catch up",
			follower.ID), "cannot connect to broker", "out of sync unable to catch up 0 5 0 B")
		s.await(fmt.Sprint("/brokers/", follower.ID), "1 of its 1 replicas is out of sync")

		s.cluster.Crash(leader)
		s.await("/topics/orders/0", fmt.Sprintf("orders-0 has no leader, because broker %d is down.", leader.ID),
			"waiting for a leader")
	})
}

func TestPartitionPageOffersToElectOnlyAnUndamagedReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, brokerdtest.New(t, 1, 2, nil), nil)
		s.cluster.CreateTopic("orders", 1, 2, map[string]*string{"min.insync.replicas": new("2")})
		preferred, admin := s.cluster.Leader("orders", 0), kadm.NewClient(s.cluster.Client())
		s.appendTo("orders", 1)
		time.Sleep(time.Second)
		segments, _ := filepath.Glob(filepath.Join(preferred.Dir, "partitions", "*", "*.log"))
		if err := os.Truncate(segments[0], 1); err != nil {
			t.Fatal(err)
		}
		_, _ = admin.ListOffsetsAfterMilli(t.Context(), 1, "orders") // reads the damage
		s.lacks(s.await("/topics/orders/0", "only after the fault of its broker is repaired"), "skiff elect")
		if _, err := admin.DeleteRecords(t.Context(), kadm.OffsetsList{{Topic: "orders", At: 1}}.Offsets()); err != nil {
			t.Fatal(err)
		}
		s.await("/topics/orders/0", "Let the preferred replica lead")
	})
}

func TestTwinsHaveTheDataOfTheCommands(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, brokerdtest.New(t, 1, 1, nil), nil)
		s.createTopic("orders", rowsMax+1, 1)
		s.appendTo("orders", 2)
		time.Sleep(5 * time.Second)
		same := func(path string, twin, command any, err error) {
			t.Helper()
			got, _ := json.Marshal(twin)
			if want, _ := json.Marshal(command); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s has\n%s\nand the command (%v)\n%s", path, got, err, want)
			}
		}
		cluster := s.console.cluster
		var topics []inspect.ListedTopic
		s.json("/topics", &topics)
		listed, err := cluster.Topics(t.Context())
		same("/topics", topics, listed.Value, err)

		var broker inspect.BrokerDetails
		s.json("/brokers/1", &broker)
		described, err := cluster.DescribeBroker(t.Context(), "", 1)
		same("/brokers/1", broker.Partitions, described.Value.Partitions, err)

		var topic inspect.Topic
		s.json("/topics/orders", &topic)
		whole, err := cluster.DescribeTopics(t.Context(), []string{"orders"})
		same("/topics/orders", []inspect.Topic{topic}, whole.Value, err)
		s.await("/topics/orders?page=2", "51 to 51 of 51")
	})
}

func TestTopicPageShowsTheRestIfAPartIsDenied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, brokerdtest.New(t, 1, 1, func(cfg *brokerd.Config) {
			cfg.Access = access.Settings{Enabled: true, AllowIfNoACL: true}
		}), nil)
		s.cluster.CreateTopic("orders", 1, 1, map[string]*string{"retention.ms": new("-1")})
		s.appendTo("orders", 7)
		others := kadm.NewACLs().Topics("orders").Allow("User:other").Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral)
		if _, err := kadm.NewClient(s.kafka).CreateACLs(t.Context(), others); err != nil {
			t.Fatal(err)
		}
		s.await("/topics/orders", "Offsets are not shown, because they need Describe on the topic.",
			"511 B", "retention.ms -1 no limit",
			"TOPIC_AUTHORIZATION_FAILED", "Cannot read all end offsets")
	})
}

func TestQuorumPageShowsAFailover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, brokerdtest.New(t, 3, 1, nil), nil)
		first := s.cluster.Quorum.Active()
		s.await("/quorum", "The quorum is healthy.",
			fmt.Sprint("Active controller Node ", first.ID), "3 of 3", "1 voter may fail", "Broker 1 active")
		before := s.offset()
		s.cluster.Quorum.Crash(first)
		s.await("/quorum", "2 of 3", "the next failure stops the quorum", fmt.Sprintf("Node %d dead", first.ID))
		s.offset()
		var twin quorumTwin
		if s.json("/quorum", &twin); len(twin.Terms) < 2 || twin.Terms[0].Node != twin.ActiveID ||
			twin.Terms[0].Node == first.ID || len(twin.Sessions) != 1 {
			t.Errorf("got the terms %+v, and %+v", twin.Terms, twin.Progress)
		}
		then := s.await(fmt.Sprint("/quorum?at=", before),
			fmt.Sprintf("Node %d was the last to become the active controller.", first.ID), "no history")
		s.lacks(then, "dead", "Healthy voters")
	})
}

func TestChartInterruptsItsLinesAtAGap(t *testing.T) {
	var c chart
	c.draw("in", sample.Series{{TimeMs: 10_000, Value: 1}, {TimeMs: 20_000, Value: 2}, {TimeMs: 90_000, Value: 3}})
	c.draw("out", sample.Series{{TimeMs: 20_000, Value: 5}})
	if got, want := fmt.Sprint(c.Times, c.Series), "[10 20 89 90] [{in [1 2 NaN 3]} {out [NaN 5 NaN NaN]}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
