package cli

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestARefusedCancelPrintsTheWayBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 4, nil)
		k := toolOf(c.Quorum)
		topic := &controllerv1.CreatableTopic{
			Name: "orders", NumPartitions: -1, ReplicationFactor: -1,
			Assignments: []*controllerv1.ReplicaAssignment{{BrokerIds: []int32{1, 2}}},
			Configs:     []*controllerv1.TopicConfig{{Key: "min.insync.replicas", Value: new("2")}},
		}
		if _, err := c.Controller().CreateTopics(t.Context(),
			&controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{topic}}); err != nil {
			t.Fatal(err)
		}
		apply := func(plan string) {
			cmd := k.command("reassign apply")
			cmd.SetIn(strings.NewReader(plan))
			expectExit(t, cmd, "-", exit.CodeOK, "true")
		}
		c.Crash(c.Broker(2))
		c.Crash(c.Broker(4))
		apply(`[{"topic":"orders","partition":0,"to":[3,4]}]`)
		c.AwaitISR("orders", 0, 1, 3)
		const back = `[{"topic":"orders","partition":0,"to":[1,2]}]`
		expectExit(t, k.command("reassign cancel"), "orders-0", exit.CodeFailed, "echo '"+back+"' | skiff reassign apply -")
		apply(back)
		c.Start(c.Broker(2))
		c.AwaitISR("orders", 0, 1, 2)
	})
}

func TestCancelWarnsThatARemovalMovesAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		topic := &controllerv1.CreatableTopic{Name: "orders", NumPartitions: 2, ReplicationFactor: 1}
		if _, err := c.Controller().CreateTopics(t.Context(),
			&controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{topic}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second) // the brokers report the sizes
		if _, err := c.Controller().RemoveBrokers(t.Context(),
			&controllerv1.RemoveBrokersRequest{BrokerIds: []int32{2}}); err != nil {
			t.Fatal(err)
		}
		c.Crash(c.Broker(1)) // so the removal cannot end
		expectExit(t, toolOf(c.Quorum).command("reassign cancel"), "--all", exit.CodeOK, "skiff broker remove --cancel 2")
	})
}
