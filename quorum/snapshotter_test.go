package quorum_test

import (
	"testing"
	"time"

	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// After the log is compacted, a node restarts from its snapshot with the same image (I1, I5).
func TestARestartGoesOnFromTheSnapshot(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) { cfg.TrailingBytes = 1 })
		for round := range int32(3) {
			for broker := range int32(5) {
				mustRegister(t, c, 10*round+broker)
			}
			time.Sleep(10 * time.Second) // wait for all nodes to register
			c.AwaitSame()
			for _, n := range c.Nodes {
				if err := n.TakeSnapshot(); err != nil {
					t.Fatal(err)
				}
			}
			before := c.Nodes[0].Image()
			c.Stop()
			for _, n := range c.Nodes {
				c.Start(n)
				if got := n.Image(); got.NextOffset() != before.NextOffset() || got.Digest() != before.Digest() {
					t.Errorf("round %d: %s begins at metadata offset %d with digest %s, want %d and %s",
						round, n.Name, got.NextOffset(), got.Digest(), before.NextOffset(), before.Digest())
				}
			}
			c.AwaitSame()
		}
	})
}
