package brokerdtest_test

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

// One follower was away, and the other has lost its disk. Each must be able to lead afterwards.
func TestFollowersCatchUpAfterDeleteRecordsInsideABatch(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"delete", "compact,delete"} {
		t.Run(policy, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := brokerdtest.New(t, 1, 3, nil)
				c.CreateTopic("t", 1, 3, map[string]*string{"cleanup.policy": &policy})
				leader, away, wiped := replicasOf(c)
				c.Crash(away)
				c.Crash(wiped)
				c.AwaitISR("t", 0, leader.ID)
				client := c.Client(kgo.ManualFlushing())
				var want []string
				for i := range 30 {
					want = append(want, string(rune('A'+i)))
					client.Produce(t.Context(), &kgo.Record{Topic: "t", Key: []byte(want[i]), Value: []byte(want[i])}, nil)
					if i%10 < 9 {
						continue
					}
					if err := client.Flush(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				var below kadm.Offsets
				below.AddOffset("t", 0, 15, -1)
				if deleted, err := kadm.NewClient(client).DeleteRecords(t.Context(), below); err != nil || deleted.Error() != nil {
					t.Fatal(err, deleted)
				}
				wiped.Dir = t.TempDir()
				c.Start(away)
				c.Start(wiped)
				c.AwaitISR("t", 0, 1, 2, 3)
				for _, next := range []*brokerdtest.Broker{away, wiped} {
					c.Crash(c.Leader("t", 0))
					c.Await("the next leader", func() bool { return c.Leader("t", 0) == next })
					same(t, want[15:], consume(t, c, "t", 15))
				}
			})
		})
	}
}
