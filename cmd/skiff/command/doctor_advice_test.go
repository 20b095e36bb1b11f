package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/localcluster"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// checkDoctorNow checks the first problem without giving the cluster time to notice a fault.
func checkDoctorNow(t *testing.T, c *quorumtest.Cluster, kind problemKind, text string) {
	t.Helper()
	report, err := finderOf(c).examine(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	checkCause(t, report.Problems, kind, text)
}

func TestARejoiningNodeIsNotALostDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		time.Sleep(5 * time.Second)
		n := c.Others(c.Active())[0]
		c.Crash(n)
		expectExit(t, finderOf(c).quorumRejoin(), "--data-dir "+n.Dir, exit.CodeOK, "start the node")
		c.Start(n)
		checkDoctorNow(t, c, problemNotReady, "joins by itself")
		if out := expectExit(t, finderOf(c).quorumStatus(), "", exit.CodeUnhealthy, "waiting to join"); strings.Contains(out, "replace") {
			t.Error(out)
		}
	})
}

// An operator on the machine with the new disk often passes only that node's address.
func TestInitRefusesTheEmptyNodeOfARunningQuorum(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		f := finderOf(c)
		c.Crash(c.AddLearner(104))
		checkDoctorNow(t, c, problemNotReady, "`skiff quorum add 104@c4:9093`; to cancel the change, run `skiff quorum remove 104`")
		expectExit(t, f.quorumRemove(), "104", exit.CodeOK, "was removed")
		expectExit(t, f.quorumAdd(), "105@"+c.Add(105).Addr, exit.CodeOK, "Ctrl-C ends only the wait")
	})
}

func TestAdviceDuringAReplacement(t *testing.T) {
	s := examinedQuorum(3)
	s.Changes = []memberChange{
		{ID: 103, Directory: "disk2", Address: "c3:9093", Role: "voter", Leaving: true}, {ID: 103, Directory: "new", Address: "new:1", Role: "learner"},
	}
	checkCause(t, s.problems(), problemNotReady, "`skiff quorum replace 103@new:1`; to keep the old node, run `skiff quorum replace 103@c3:9093`")

	// Without a controller, the learner must not look like a node with the wrong directory.
	s = examinedQuorum(3)
	s.silence(1)
	s.ActiveID, s.Nodes[0].Active, s.Nodes[2].Directory, s.Nodes[2].Role = -1, false, "new", "learner"
	checkCause(t, s.problems(), problemNoMajority, "node 102 does not answer; the replacement of node 103 does not vote yet")

	// A learner at the voter's address shows that the old disk is gone. With a second lost disk, no controller will come.
	s.wipe(1)
	s.ActiveID, s.Nodes[0].Active = -1, false
	checkCause(t, s.problems(), problemNoMajority, "2 of 3 voters have lost their disks (102,103)")
	s.Nodes[2].Address = "new:1" // the old node may only be stopped
	checkCause(t, s.problems(), problemNoMajority, "1 of 3 voters can vote")
}

func TestDoctorFindsAFailedBrokerBeforeItIsFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, nil)
		b := c.Broker(1)
		c.Quorum.Net.Partition("tool", b.Name)
		checkDoctor(t, c, "", "", "this machine cannot reach it")
		c.Isolate(b)
		checkDoctorNow(t, c.Quorum, problemNodeDown, "broker 1 has sent no heartbeat")
	})
}

func TestDoctorNamesTheCommandsOfALocalCluster(t *testing.T) {
	for state, want := range map[string]string{
		localcluster.Stopped: "restart", localcluster.Failed: "restart", localcluster.Paused: "resume", localcluster.Running: "heal",
	} {
		s, want := examinedQuorum(3), "`skiff node "+want+" x --data d`"
		s.local = localFixesOf([]localcluster.Node{{Name: "x", ID: 103, Role: localcluster.Quorum, View: localcluster.View{State: state}, Isolated: true}}, " --data d")
		for i, kind := range []problemKind{problemNodeDown, problemNoMajority, problemNodeDown} {
			s.silence(2 - i)
			checkCause(t, s.problems(), kind, want)
		}
		b := probedBroker{Broker: &fsm.Broker{}, localFix: s.local.nodes[103]}
		checkCause(t, []*problem{b.problem(nil)}, problemNodeDown, want)
	}
}

// After a restore or a recovery, partitions wait for every broker. One that is gone for good must not be a dead end.
func TestAdviceForABrokerThatNeverReturnsAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("orders", 1, 2, nil)
		img := c.Image()
		c.DestroyQuorum()
		c.Crash(c.Broker(2))
		c.Restore(img)
		checkDoctor(t, c, problemNodeDown, "if it is gone for good, check `skiff quorum awaiting`, then run `skiff elect --awaiting`")
		expectExit(t, finderOf(c.Quorum).quorumAwaiting(), "", exit.CodeOK, "run `skiff elect --awaiting`\n")
	})
}

// The commands succeed, because they are safe to repeat. The operator must still learn that the node is not repaired.
func TestAChangeThatIsNotNeededWarnsOfAFailedVoter(t *testing.T) {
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
