package brokerdtest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

// All brokers are killed and one never returns. The others must lead every partition and have every acknowledged
// record.
func TestAllBrokersAreKilledAndOneIsLost(t *testing.T) {
	t.Parallel()
	kill := func(c *brokerdtest.Cluster, pause time.Duration) {
		for _, b := range c.Brokers {
			c.Crash(b)
		}
		time.Sleep(pause)
	}
	for name, stop := range map[string]func(*testing.T, *brokerdtest.Cluster){
		"back within the session": func(_ *testing.T, c *brokerdtest.Cluster) { kill(c, 0) },
		"back after the session":  func(_ *testing.T, c *brokerdtest.Cluster) { kill(c, 30*time.Second) },
		"the controller too": func(_ *testing.T, c *brokerdtest.Cluster) {
			c.Quorum.Crash(c.Quorum.Nodes[0])
			kill(c, 0)
			c.Quorum.Start(c.Quorum.Nodes[0])
			c.Await("an active controller", func() bool { return c.Quorum.Active() != nil })
		},
	} {
		for lost := range 3 {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := brokerdtest.New(t, 1, 3, func(cfg *brokerd.Config) { cfg.BootID = "one boot" })
					c.CreateTopic("t", 3, 3, nil)
					want := produce(t, c.Client(), "t", 0, 30)
					stop(t, c)
					for i, b := range c.Brokers {
						if i != lost {
							c.Start(b)
						}
					}
					c.Await("a leader of each partition", func() bool {
						for p := range int32(3) {
							if c.Partition("t", p).Leader < 0 {
								return false
							}
						}
						return true
					})
					same(t, want, consume(t, c, "t", len(want)))
				})
			})
		}
	}
}
