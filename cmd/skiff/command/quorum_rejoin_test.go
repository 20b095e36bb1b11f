package command

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// A script repairs two nodes in a row. The controller is still active for a moment after the second one has stopped.
func TestRejoinNeverSetsAMajorityAside(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		time.Sleep(5 * time.Second)
		followers := c.Others(c.Active())
		c.Crash(followers[0])
		expectExit(t, finderOf(c).quorumRejoin(), "--data-dir "+followers[0].Dir, exit.CodeOK, "start the node")
		c.Crash(followers[1])
		expectExit(t, finderOf(c).quorumRejoin(), "--data-dir "+followers[1].Dir, exit.CodeRefused, "no majority without this node")
		c.Start(followers[0])
		c.Start(followers[1])
		c.AwaitSame()
	})
}

func TestRejoinWarnsThatItNeedsLevel2(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.Start(t, 3, nil)
		options := c.BootstrapOptions()
		options.Level = fsm.Level1
		if _, err := bootstrap.Init(t.Context(), c.Voters(), options); err != nil {
			t.Fatal(err)
		}
		c.AwaitSame()
		follower := c.Others(c.Active())[0]
		c.Crash(follower)
		expectExit(t, finderOf(c).quorumRejoin(), "--dry-run --data-dir "+follower.Dir, exit.CodeOK, "skiff feature upgrade skiff.version=2")
	})
}
