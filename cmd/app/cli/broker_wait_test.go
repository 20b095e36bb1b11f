package cli

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/internal/exit"
)

// shortWait has a timeout, because the default would let the cluster run for ten minutes.
const shortWait = "broker wait --timeout 30s"

func TestBrokerWaitDoesNotTrustASilentBrokerThatIsNotFencedYet(t *testing.T) {
	t.Parallel()
	for name, find := range map[string]func(*brokerdtest.Cluster) *tool{
		"quorum": func(c *brokerdtest.Cluster) *tool { return toolOf(c.Quorum) }, "brokers": brokersTool,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := brokerdtest.New(t, 1, 3, nil)
				c.CreateTopic("orders", 3, 3, map[string]*string{"min.insync.replicas": new("3")})
				expectExit(t, find(c).command(shortWait), "2", exit.CodeOK, "active")
				c.Isolate(c.Broker(2))
				expectExit(t, find(c).command(shortWait), "2", exit.CodeUnhealthy, "broker 2 is not in sync")
			})
		})
	}
}

func TestBrokerWaitWithOnlyBrokersFindsAReplicaThatLags(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("orders", 1, 2, nil)
		leader := c.Leader("orders", 0)
		follower := c.Broker(3 - leader.ID)
		c.Quorum.Net.Partition(leader.Name, follower.Name)
		fillTopic(t, c, "orders", 5, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
		c.AwaitISR("orders", 0, leader.ID)
		expectExit(t, brokersTool(c).command(shortWait), fmt.Sprint(follower.ID), exit.CodeUnhealthy,
			"is not in the ISR of orders-0")
		c.Heal(follower)
		expectExit(t, brokersTool(c).command(shortWait), fmt.Sprint(follower.ID), exit.CodeOK, "active")

		// A replica that a reassignment adds does not count.
		c.CreateTopic("moved", 1, 1, nil)
		from := c.Leader("moved", 0)
		to := c.Broker(3 - from.ID)
		fillTopic(t, c, "moved", 1)
		c.Quorum.Net.Partition(from.Name, to.Name)
		var move kadm.AlterPartitionAssignmentsReq
		move.Assign("moved", 0, []int32{from.ID, to.ID})
		if _, err := kadm.NewClient(c.Client()).AlterPartitionAssignments(t.Context(), move); err != nil {
			t.Fatal(err)
		}
		out := expectExit(t, brokersTool(c).command(shortWait), fmt.Sprint(to.ID), exit.CodeOK, "active")
		if !strings.HasSuffix(out, " 1\n") {
			t.Errorf("want one replica out of the ISR:\n%s", out)
		}
	})
}
