package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func TestARejoiningNodeIsNotALostDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		time.Sleep(5 * time.Second)
		n := c.Others(c.Active())[0]
		c.Crash(n)
		expectExit(t, toolOf(c).command("quorum rejoin"), "--data-dir "+n.Dir, exit.CodeOK, "start the node")
		c.Start(n)
		checkCause(t, toolOf(c), finding.NotReady, "joins by itself")
		out := expectExit(t, toolOf(c).command("quorum status"), "", exit.CodeUnhealthy, "waiting to join")
		if strings.Contains(out, "replace") {
			t.Error(out)
		}
	})
}

// An operator on the machine with the new disk often passes only that node's address.
func TestInitRefusesTheEmptyNodeOfARunningQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		n := c.Others(c.Active())[0]
		c.Wipe(n)
		k := toolOf(c)
		k.controllers = []string{n.Addr}
		expectExit(t, k.command("quorum init"), votersFlag(n), exit.CodeRefused, "has lost its disk")
		expectExit(t, k.command("quorum apply"), votersFlag(n), exit.CodeRefused, "has lost its disk")
		out := expectExit(t, k.command("quorum status"), "", exit.CodeUnhealthy, "existing quorum")
		if strings.Contains(out, "quorum init") {
			t.Error(out)
		}
		expectExit(t, k.command("quorum init"), votersFlag(n)+" --new-cluster", exit.CodeOK, "true")
	})
}

func TestAChangeWithADeadLearnerCanBeCanceled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		k := toolOf(c)
		c.Crash(c.AddLearner(104))
		checkCause(t, toolOf(c), finding.NotReady,
			"`skiff quorum add 104@c4:9093`; to cancel the change, run `skiff quorum remove 104`")
		expectExit(t, k.command("quorum remove"), "104", exit.CodeOK, "was removed")
		expectExit(t, k.command("quorum add"), "105@"+c.Add(105).Addr, exit.CodeOK, "Ctrl-C ends only the wait")
	})
}

// After a restore or a recovery, partitions wait for every broker. One that is gone for good must not be a dead end.
func TestAdviceForABrokerThatNeverReturnsAfterARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("orders", 1, 2, nil)
		img := c.Image()
		c.DestroyQuorum()
		c.Crash(c.Broker(2))
		c.Restore(img)
		checkDoctor(t, c, finding.NodeDown,
			"if it is gone for good, check `skiff quorum awaiting`, then run `skiff elect --awaiting`")
		expectExit(t, toolOf(c.Quorum).command("quorum awaiting"), "", exit.CodeOK, "run `skiff elect --awaiting`\n")
	})
}

// The commands succeed, because they are safe to repeat. The operator must still learn that the node is not repaired.
func TestAChangeThatIsNotNeededWarnsOfAFailedVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		time.Sleep(5 * time.Second)
		n, backup := c.Others(c.Active())[0], filepath.Join(t.TempDir(), "backup")
		out := expectExit(t, toolOf(c).command("quorum replace"), fmt.Sprint(n.ID), exit.CodeOK, "nothing changed")
		if strings.Contains(out, "warning") {
			t.Error(out)
		}
		c.Crash(n)
		if err := os.CopyFS(backup, os.DirFS(n.Dir)); err != nil {
			t.Fatal(err)
		}
		c.Start(n)
		time.Sleep(5 * time.Second) // it acknowledges its own new registration
		c.Crash(n)
		n.Dir = backup
		c.Start(n)
		time.Sleep(5 * time.Second)
		warning := fmt.Sprintf("warning: node %d is not healthy", n.ID)
		expectExit(t, toolOf(c).command("quorum replace"), fmt.Sprint(n.ID), exit.CodeOK, warning)
		expectExit(t, toolOf(c).command("quorum apply"), votersFlag(c.Nodes...), exit.CodeOK, warning)
	})
}
