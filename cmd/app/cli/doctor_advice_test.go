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
		expectExit(t, finderOf(c).quorumRejoin(), "--data-dir "+n.Dir, exit.CodeOK, "start the node")
		c.Start(n)
		checkDoctorNow(t, c, finding.NotReady, "joins by itself")
		if out := expectExit(t, finderOf(c).quorumStatus(), "", exit.CodeUnhealthy, "waiting to join"); strings.Contains(out, "replace") {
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
		f := finderOf(c)
		f.controllers = []string{n.Addr}
		expectExit(t, f.quorumInit(), votersFlag(n), exit.CodeRefused, "has lost its disk")
		expectExit(t, f.quorumApply(), votersFlag(n), exit.CodeRefused, "has lost its disk")
		if out := expectExit(t, f.quorumStatus(), "", exit.CodeUnhealthy, "existing quorum"); strings.Contains(out, "quorum init") {
			t.Error(out)
		}
		expectExit(t, f.quorumInit(), votersFlag(n)+" --new-cluster", exit.CodeOK, "true")
	})
}

func TestAChangeWithADeadLearnerCanBeCanceled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		f := finderOf(c)
		c.Crash(c.AddLearner(104))
		checkDoctorNow(t, c, finding.NotReady, "`skiff quorum add 104@c4:9093`; to cancel the change, run `skiff quorum remove 104`")
		expectExit(t, f.quorumRemove(), "104", exit.CodeOK, "was removed")
		expectExit(t, f.quorumAdd(), "105@"+c.Add(105).Addr, exit.CodeOK, "Ctrl-C ends only the wait")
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
		checkDoctor(t, c, finding.NodeDown, "if it is gone for good, check `skiff quorum awaiting`, then run `skiff elect --awaiting`")
		expectExit(t, finderOf(c.Quorum).quorumAwaiting(), "", exit.CodeOK, "run `skiff elect --awaiting`\n")
	})
}

// The commands succeed, because they are safe to repeat. The operator must still learn that the node is not repaired.
func TestAChangeThatIsNotNeededWarnsOfAFailedVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		time.Sleep(5 * time.Second)
		n, backup := c.Others(c.Active())[0], filepath.Join(t.TempDir(), "backup")
		if out := expectExit(t, finderOf(c).quorumReplace(), fmt.Sprint(n.ID), exit.CodeOK, "nothing changed"); strings.Contains(out, "warning") {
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
		expectExit(t, finderOf(c).quorumReplace(), fmt.Sprint(n.ID), exit.CodeOK, warning)
		expectExit(t, finderOf(c).quorumApply(), votersFlag(c.Nodes...), exit.CodeOK, warning)
	})
}
