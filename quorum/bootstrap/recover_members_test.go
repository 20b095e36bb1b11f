package bootstrap_test

import (
	"testing"
	"testing/synctest"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// wantOldQuorumToStop recovers on the last node alone, and then starts the two others. Neither their configuration nor
// their init plan has the survivor's address.
func wantOldQuorumToStop(t *testing.T, c *quorumtest.Cluster) {
	t.Helper()
	c.AwaitSame()
	c.Stop()
	c.Heal(c.Nodes[2])
	c.Start(c.Nodes[2])
	done, err := recoverUntil(t, c, c.Voters()[2:], bootstrap.Recovery{Lost: []int32{101, 102}}, "")
	if err != nil {
		t.Fatal(err)
	}
	wantLineage(t, c, done.Lineage)
	c.Start(c.Nodes[0])
	c.Start(c.Nodes[1])
	for _, old := range c.Nodes[:2] {
		wantSuperseded(t, c.Ended(old), done.Lineage)
	}
	if err = c.TryStart(c.Nodes[0]); err == nil { // without a leader this time
		err = c.Ended(c.Nodes[0])
	}
	wantSuperseded(t, err, done.Lineage)
}

func TestOldNodesStopAfterARecoveryOnAnAddedNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 2, func(cfg *quorum.Config) { cfg.AutoJoin = true })
		c.Change(quorumv1.QuorumChange_QUORUM_CHANGE_ADD, c.Add(103))
		wantOldQuorumToStop(t, c)
	})
}

func TestOldNodesStopAfterARecoveryOnAMovedNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		moved := c.Nodes[2]
		c.Crash(moved)
		c.Move(moved)
		c.Start(moved)
		c.Await("the new address", func() bool {
			r, ok := moved.Image().Controller(moved.ID)
			return ok && r.Listeners[0].Address() == moved.Addr
		})
		wantOldQuorumToStop(t, c)
	})
}

func TestOldNodesStopAfterARecoveryOnALearner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 2, nil)
		c.AddLearner(103)
		wantOldQuorumToStop(t, c)
	})
}
