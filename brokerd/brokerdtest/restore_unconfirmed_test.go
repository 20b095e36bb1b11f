package brokerdtest_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// An election after a restore skips the broker with the newest records. That broker returns and keeps them until the
// restore is confirmed, so a second restore still finds them (I22).
func TestNothingIsCutBeforeTheQuorumIsConfirmed(t *testing.T) {
	t.Parallel()
	for name, again := range map[string]bool{"restored again": true, "confirmed": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := brokerdtest.New(t, 1, 2, nil)
				c.CreateTopic("t", 1, 2, nil)
				old := produce(t, c.Client(), "t", 0, 5)
				p, saved := c.Partition("t", 0), c.Image()
				newest, other := p.Leader, elsewhere(c, []int32{p.Leader})[0]
				c.Crash(c.Broker(other))
				all := append(slices.Clone(old), produce(t, c.Client(), "t", 5, 5)...)
				c.DestroyQuorum()
				c.Crash(c.Broker(newest))
				c.Restore(saved)
				c.Start(c.Broker(other))
				electWithout(t, c, newest)
				same(t, old, consume(t, c, "t", len(old)))
				c.Start(c.Broker(newest))
				c.Await("the late report", func() bool {
					topic, _ := c.Image().TopicByName("t")
					e, ok := c.Image().RecoveryElection(fsm.PartitionID{Topic: topic.ID()})
					return ok && len(e.Late) == 1 && e.Late[0].LogEndOffset == int64(len(all))
				})
				if again {
					attempt := c.Image()
					c.DestroyQuorum()
					c.Restore(saved, attempt)
					c.AwaitElected()
					same(t, all, consume(t, c, "t", len(all)))
					return
				}
				c.Confirm()
				c.AwaitISR("t", 0, newest, other)
				same(t, old, consume(t, c, "t", len(old)))
			})
		})
	}
}

// electWithout forces an election without the missing broker.
func electWithout(t *testing.T, c *brokerdtest.Cluster, missing int32) {
	t.Helper()
	c.Await("only the missing broker to be awaited", func() bool {
		resp, err := c.Controller().ListAwaiting(t.Context(), &controllerv1.ListAwaitingRequest{})
		return err == nil && len(resp.GetPartitions()) == 1 &&
			slices.Equal(resp.GetPartitions()[0].GetMissing(), []int32{missing})
	})
	resp, err := c.Controller().ElectAwaiting(t.Context(),
		&controllerv1.ElectAwaitingRequest{Now: true, Partitions: []*controllerv1.TopicPartition{{Topic: "t"}}})
	if err != nil || len(resp.GetElections()) != 1 {
		t.Fatalf("elect: %v, %v", resp, err)
	}
}
