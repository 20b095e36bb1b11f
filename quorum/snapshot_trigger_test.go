package quorum_test

import (
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// After the log is compacted, a node restarts from its snapshot with the same image (I1, I5).
func TestARestartGoesOnFromTheSnapshot(t *testing.T) {
	t.Parallel()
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

// A follower whose next entry has been compacted gets a snapshot and converges (I1, I5).
func TestLaggingNodeIsSentASnapshot(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) { cfg.TrailingBytes = 1 })
		mustRegister(t, c, 1)
		c.AwaitSame()
		behind := c.Others(c.Active())[0]
		c.Isolate(behind)
		for broker := range int32(20) {
			mustRegister(t, c, 10+broker)
		}
		for _, n := range c.Others(behind) {
			if err := n.TakeSnapshot(); err != nil {
				t.Fatalf("%s: %v", n.Name, err)
			}
		}
		before := behind.Status().SnapshotIndex
		c.Heal(behind)
		c.AwaitSame()
		if got := behind.Status().SnapshotIndex; got <= before {
			t.Errorf("%s caught up without a snapshot: its last is at index %d", behind.Name, got)
		}
		mustRegister(t, c, 50)
		c.AwaitSame()
		restart(t, c, behind)
		mustRegister(t, c, 51)
		c.AwaitSame()
	})
}

func TestSnapshotsAreTakenByBytes(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) { cfg.SnapshotBytes, cfg.TrailingBytes = 4000, 1 })
		for broker := range int32(40) {
			mustRegister(t, c, broker)
		}
		c.Await("a snapshot on every node", func() bool {
			return !slices.ContainsFunc(c.Nodes, func(n *quorumtest.Node) bool { return n.Status().SnapshotIndex <= 1 })
		})
		for _, n := range c.Nodes {
			restart(t, c, n)
			c.AwaitSame()
		}
		if !hasBroker(c.Nodes[0], 39) {
			t.Error("broker 39 is gone")
		}
	})
}

// An idle quorum must not write snapshots.
func TestSnapshotsAreTakenByAgeOnlyIfTheMetadataMoved(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		const interval = 30 * time.Second
		c := quorumtest.New(t, 1, func(cfg *quorum.Config) { cfg.SnapshotInterval = interval })
		n := c.Nodes[0]
		mustRegister(t, c, 1)
		c.Await("the first snapshot", func() bool { return n.Status().SnapshotIndex > 1 })
		first := n.Status().SnapshotIndex
		time.Sleep(4 * interval)
		if got := n.Status().SnapshotIndex; got != first {
			t.Errorf("an idle node took a snapshot at index %d after that at %d", got, first)
		}
		mustRegister(t, c, 2)
		c.Await("the next snapshot", func() bool { return n.Status().SnapshotIndex > first })
	})
}
