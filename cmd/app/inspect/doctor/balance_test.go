package doctor

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestRemovedBrokerExitsAndCannotReturn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("orders", 3, 2, nil)
		tool := c.Quorum.Client()
		defer tool.Close()
		if _, err := tool.RemoveBrokers(t.Context(), &controllerv1.RemoveBrokersRequest{BrokerIds: []int32{3}}); err != nil {
			t.Fatal(err)
		}
		c.Await("broker 3 is unregistered", func() bool {
			_, registered := c.Image().Broker(3)
			return !registered
		})
		for start := range 2 {
			if start > 0 {
				c.Start(c.Broker(3))
			}
			err := c.Ended(c.Broker(3))
			if exit.CodeOf(err) != exit.CodeRefused || !strings.Contains(err.Error(), "was removed") {
				t.Fatalf("broker 3 ended with %v, want a refusal", err)
			}
		}
		checkDoctor(t, c, "", "", "0 of 3 partitions have no leader")
	})
}

func setForCluster(t *testing.T, c *brokerdtest.Cluster, key, value string) {
	t.Helper()
	set, err := kadm.NewClient(c.Client()).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: key, Value: &value}})
	if err != nil || set[0].Err != nil {
		t.Fatalf("set %s: %v, %v", key, set, err)
	}
}

func TestDoctorFollowsTheReplacementOfADeadBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("orders", 3, 2, nil)
		setForCluster(t, c, topicconfig.BalanceSettleMs, "1000")
		setForCluster(t, c, topicconfig.BalanceDeadBrokerMs, "5000")
		c.Crash(c.Broker(3))
		checkDoctor(t, c, finding.NodeDown, "broker 3 is fenced",
			"the balancer suggests 2 moves", "`skiff balance apply` starts them")
		if text := examine(t, configOf(c.Quorum)).reportText(); strings.Contains(text, "skiff broker remove") {
			t.Errorf("broker 3 still has replicas, but the report is %s", text)
		}
		setForCluster(t, c, topicconfig.BalanceMode, topicconfig.BalanceAuto)
		checkDoctor(t, c, finding.NodeDown, "broker 3 is fenced",
			"run `skiff broker remove 3` if it will not return", "0 are under-replicated")
	})
}

func TestDoctorReportsARemovalThatIsStuck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("orders", 3, 2, nil)
		setForCluster(t, c, topicconfig.BalanceSettleMs, "1000")
		for n := range int32(3) {
			produce(t, c, "orders", n, make([]byte, 100<<10))
		}
		time.Sleep(5 * time.Second) // the brokers report the sizes
		if _, err := c.Controller().RemoveBrokers(t.Context(),
			&controllerv1.RemoveBrokersRequest{BrokerIds: []int32{3}}); err != nil {
			t.Fatal(err)
		}
		c.Crash(c.Broker(2))
		// No plan has seen the removal yet, and the bytes are known all the same.
		cluster := inspect.New(configOf(c.Quorum))
		defer cluster.Close()
		if b, err := cluster.Balance(t.Context()); err != nil || len(b.Departures) != 1 || b.Departures[0].Bytes>>10 != 200 {
			t.Errorf("the balancer's state is %+v (%v), want 200 KiB on broker 3", b, err)
		}
		checkDoctor(t, c, finding.NodeDown, "broker 2 is fenced",
			"the balancer is stuck", "broker 3 is being removed: 1 replica (100.1 KiB) left")
	})
}
