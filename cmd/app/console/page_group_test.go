package console

import (
	"fmt"
	"html"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/cmd/app/inspect/txn"
	"github.com/skiffmq/skiff/fsm"
)

// oneCoordinator returns a broker with the topic orders, which has one partition with three records.
func oneCoordinator(t *testing.T) *brokerdtest.Cluster {
	c := brokerdtest.New(t, 1, 1, func(cfg *brokerd.Config) {
		cfg.OffsetsTopic.Partitions, cfg.OffsetsTopic.Replicas = 1, 1
		cfg.TransactionsTopic.Partitions, cfg.TransactionsTopic.Replicas = 1, 1
	})
	c.CreateTopic("orders", 1, 1, nil)
	for range 3 {
		err := c.Client().ProduceSync(t.Context(),
			&kgo.Record{Topic: "orders", Timestamp: time.Now().Add(-2 * time.Hour)}).FirstErr()
		if err != nil {
			t.Fatal(err)
		}
	}
	return c
}

func (s *site) commitOffset(group string, offset int64) {
	s.t.Helper()
	offsets := kadm.Offsets{"orders": {0: {Topic: "orders", At: offset, LeaderEpoch: -1}}}
	if err := kadm.NewClient(s.kafka).CommitAllOffsets(s.t.Context(), group, offsets); err != nil {
		s.t.Fatal(err)
	}
}

func TestGroupPagesShowTheStuckMemberFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, oneCoordinator(t), nil)
		s.await("/groups", "A group appears when a consumer joins it")
		if r := s.await("/groups/billing", "no group"); r.Status != http.StatusNotFound {
			t.Errorf("a missing group has the status %d", r.Status)
		}
		if _, created := s.cluster.Image().TopicByName(fsm.OffsetsTopic); created {
			t.Errorf("the console has created %s", fsm.OffsetsTopic)
		}
		for i := range rowsMax {
			s.commitOffset(fmt.Sprintf("audit-%02d", i), 3)
		}
		s.commitOffset("billing", 1)
		before := s.offset()
		s.cluster.Client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
			kgo.InstanceID("worker-1"), kgo.DisableAutoCommit())
		const stuck = "Group billing is stuck: member worker-1 on"
		list := s.await("/groups", stuck, "skiff topic consume orders --partition 0 --from 1", "1 to 50 of 51")
		if first := strings.Index(list.Text, "billing stuck 2"); first < 0 || first > strings.Index(list.Text, "audit-00") {
			t.Errorf("the stuck group is not the first: %s", list.Text)
		}
		s.lacks(s.await("/", stuck), "Everything works")
		s.await("/topics/orders/0", stuck)
		s.await("/groups?q=AUDIT-07+", "1 group with this filter")
		s.await("/topics/orders", "Groups that read orders All 51", "billing stuck 2")
		page := s.await("/groups/billing", stuck, "Lag 2 records", "Lag in time 2h", "orders-0 stuck",
			"sampled by the console since", "only one member",
			"skiff group reset billing --to-latest --dry-run", "Broker 1 leads __consumer_offsets-0")
		if !strings.Contains(html.UnescapeString(page.Body), `2,2]`) {
			t.Errorf("the chart lacks the lag: %s", page.Body)
		}
		var twin []lag.Group
		if s.json("/groups/billing", &twin); len(twin) != 1 || *twin[0].Lag != 2 || twin[0].Diagnosis.Condition != lag.Stuck {
			t.Errorf("the twin is %+v", twin)
		}
		for _, path := range []string{"/groups", "/groups/billing", "/transactions", "/transactions/x"} {
			if r := s.await(fmt.Sprint(path, "?at=", before), "keeps no history of this"); strings.Contains(r.Text, "stuck") {
				t.Errorf("%s shows the present in the past: %s", path, r.Text)
			}
		}
		s.cluster.Crash(s.cluster.Broker(1))
		if r := s.await("/groups", "no live brokers"); strings.Contains(r.Text, "No group needs attention") {
			t.Errorf("without a broker: %s", r.Text)
		}
	})
}

func TestAnyGroupIDHasAPage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := oneCoordinator(t)
		s := startOn(t, c, onlyBrokers(c))
		names := []string{"a/b", "..", ".", "~x", "<script>alert(1)</script>", "a b?c#d%2F", "\xff", "-x"}
		for _, name := range names {
			s.commitOffset(name, 1)
		}
		list := s.await("/groups", "8 groups")
		seen := map[string]bool{}
		for _, link := range regexp.MustCompile(`href="(/groups/[^"]+)"`).FindAllStringSubmatch(list.Body, -1) {
			seen[link[1]] = true
			s.await(html.UnescapeString(link[1]), "has no members: no consumer", "Lag 2 records")
		}
		if len(seen) != len(names) {
			t.Errorf("the list links to %v", seen)
		}
	})
}

func TestTransactionPagesShowWhatIsBlocked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, oneCoordinator(t), nil)
		s.await("/transactions", "No coordinator has an open transaction", "skiff txn list")
		if r := s.await("/transactions/typo", "no transactional id"); r.Status != http.StatusNotFound {
			t.Errorf("a missing id has the status %d", r.Status)
		}
		s.commitOffset("billing", 3)
		producer := s.cluster.Client(kgo.TransactionalID("pay/<b>"), kgo.TransactionTimeout(10*time.Minute))
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}, &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		const long = "holds back read_committed consumers of orders-0"
		const path = "/transactions/pay%2F%3Cb%3E"
		s.await("/transactions", "No transaction has been open for long", "10m orders-0 2")
		if r := s.await("/transactions", long); strings.Contains(r.Text, "Hanging") {
			t.Errorf("a transaction with a coordinator does not hang: %s", r.Text)
		}
		s.lacks(s.await("/", long), "Everything works")
		s.await("/topics/orders/0", long)
		s.await(path, "The coordinator aborts it in 8m", "orders-0 3 5 2", "Groups that read orders", "billing")
		if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
			t.Fatal(err)
		}
		s.await(path, "This id has no open transaction", "CompleteCommit")
		var twin txn.Survey
		s.await("/transactions", "1 transactional id")
		if s.json("/transactions", &twin); len(twin.Open) != 0 || len(twin.Others) != 1 {
			t.Errorf("the twin is %+v", twin)
		}
	})
}

// A transaction hangs after its coordinator has lost its records.
func TestTransactionsPageHasTheCommandForAHangingOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, oneCoordinator(t), nil)
		producer := s.cluster.Client(kgo.TransactionalID("lost"), kgo.TransactionTimeout(10*time.Minute))
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		topic, _ := s.cluster.Image().TopicByName(fsm.TransactionsTopic)
		broker := s.cluster.Broker(1)
		s.cluster.Crash(broker)
		segments, err := filepath.Glob(filepath.Join(broker.Dir, "partitions", topic.ID().String()+"-0", "*.log"))
		if err != nil || len(segments) != 1 {
			t.Fatalf("found the segments %q: %v", segments, err)
		}
		if err := os.Truncate(segments[0], 0); err != nil {
			t.Fatal(err)
		}
		s.cluster.Start(broker)
		s.await("/transactions", "hangs in orders-0: no coordinator has it",
			"1 record", "skiff txn abort orders-0 --start-offset 3")
	})
}
