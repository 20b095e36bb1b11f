package doctor

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

func TestDoctorSaysWhatAPartitionWaitsFor(t *testing.T) {
	t.Parallel()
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
		text := examine(t, configOf(c.Quorum)).reportText()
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
