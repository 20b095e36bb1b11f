package command

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestDoctorSaysWhatAPartitionWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("orders", 1, 2, map[string]*string{"min.insync.replicas": new("1")})
		if err := c.Client().ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		leader := c.Leader("orders", 0)
		follower := c.Broker(3 - leader.ID)
		c.Crash(follower)
		c.AwaitISR("orders", 0, leader.ID)
		c.Crash(leader)
		time.Sleep(15 * time.Second)
		c.Start(follower)
		time.Sleep(15 * time.Second)
		report, err := finderOf(c.Quorum).examine(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		text := fmt.Sprint(report.table().Lines)
		for _, want := range []string{
			fmt.Sprint("orders-0 has no leader and waits for broker ", leader.ID),
			fmt.Sprintf("the log on broker %d ends at offset 1", follower.ID), "skiff elect --unclean orders-0",
		} {
			if !strings.Contains(text, want) {
				t.Errorf("the report lacks %q: %s", want, text)
			}
		}
	})
}

func TestARefusedCancelPrintsTheWayBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 4, nil)
		f := finderOf(c.Quorum)
		topic := &controllerv1.CreatableTopic{
			Name: "orders", NumPartitions: -1, ReplicationFactor: -1, Assignments: []*controllerv1.ReplicaAssignment{{BrokerIds: []int32{1, 2}}},
			Configs: []*controllerv1.TopicConfig{{Key: "min.insync.replicas", Value: new("2")}},
		}
		if _, err := c.Controller().CreateTopics(t.Context(), &controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{topic}}); err != nil {
			t.Fatal(err)
		}
		apply := func(plan string) {
			cmd := f.reassignApply()
			cmd.SetIn(strings.NewReader(plan))
			expectExit(t, cmd, "-", exit.CodeOK, "true")
		}
		c.Crash(c.Broker(2))
		c.Crash(c.Broker(4))
		apply(`[{"topic":"orders","partition":0,"to":[3,4]}]`)
		c.AwaitISR("orders", 0, 1, 3)
		const back = `[{"topic":"orders","partition":0,"to":[1,2]}]`
		expectExit(t, f.reassignCancel(), "orders-0", exit.CodeFailed, "echo '"+back+"' | skiff reassign apply -")
		apply(back)
		c.Start(c.Broker(2))
		c.AwaitISR("orders", 0, 1, 2)
	})
}
