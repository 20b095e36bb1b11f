package cli

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestBalanceShowsAndAppliesThePlan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		k := toolOf(c.Quorum)
		topic := &controllerv1.CreatableTopic{Name: "orders", NumPartitions: -1, ReplicationFactor: -1}
		for n := range int32(3) {
			topic.Assignments = append(topic.Assignments, &controllerv1.ReplicaAssignment{PartitionId: n, BrokerIds: []int32{1}})
		}
		if _, err := c.Controller().CreateTopics(t.Context(),
			&controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{topic}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second) // the brokers report the sizes
		expectExit(t, k.command("balance status"), "", exit.CodeOK,
			"mode:     suggest\nrunning:  0 reassignments\nplan:     2 moves")
		expectExit(t, k.command("balance apply"), "--dry-run", exit.CodeOK, "dry run: would start 2 moves")
		expectExit(t, k.command("balance status"), "", exit.CodeOK, "broker 1 has 3 replicas of orders")

		c.Crash(c.Broker(3))
		time.Sleep(5 * time.Second)
		expectExit(t, k.command("balance apply"), "", exit.CodeOK, "started 1 move")
		c.Await("the move to end", func() bool { return c.Image().NumReplicasOf(1) == 2 })
		expectExit(t, k.command("balance status"), "", exit.CodeOK, "plan:     0 moves")

		c.Crash(c.Broker(2))
		time.Sleep(5 * time.Second)
		expectExit(t, k.command("balance status"), "", exit.CodeOK, "waiting:  broker 2 is down")
		expectExit(t, k.command("balance apply"), "", exit.CodeFailed, "no move was started, because broker 2 is down")
	})
}
