package bootstrap_test

import (
	"testing"
	"testing/synctest"
	"time"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// Neither the configuration nor the init plan of the old nodes has the survivor's address.
func TestOldNodesStopAfterARecoveryOnAnAddedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 2, func(cfg *quorum.Config) { cfg.AutoJoin = true })
		added := c.Add(103)
		c.Change(quorumv1.QuorumChange_QUORUM_CHANGE_ADD, added)
		c.AwaitSame()
		c.Stop()
		c.Start(added)
		done, err := recoverUntil(t, c, c.Voters()[2:], bootstrap.Recovery{Lost: []int32{101, 102}}, "")
		if err != nil {
			t.Fatal(err)
		}
		wantLineage(t, c, done.Lineage)
		c.Start(c.Nodes[0])
		c.Start(c.Nodes[1])
		select {
		case err = <-c.Nodes[0].Done():
		case err = <-c.Nodes[1].Done():
		case <-time.After(time.Minute):
			t.Fatalf("the old quorum runs beside the recovered one:\n%s", c.Describe())
		}
		wantSuperseded(t, err, done.Lineage)
	})
}
