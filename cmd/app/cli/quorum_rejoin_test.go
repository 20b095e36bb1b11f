package cli

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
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
		expectExit(t, toolOf(c).command("quorum rejoin"), "--data-dir "+followers[0].Dir, exit.CodeOK, "start the node")
		c.Crash(followers[1])
		expectExit(t, toolOf(c).command("quorum rejoin"), "--data-dir "+followers[1].Dir, exit.CodeRefused,
			"no majority without this node")
		c.Start(followers[0])
		c.Start(followers[1])
		c.AwaitSame()
	})
}
