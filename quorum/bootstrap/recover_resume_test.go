package bootstrap_test

import (
	"testing"
	"testing/synctest"
	"time"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// overtakeRecovery interrupts a recovery on nodes 101, 104 and 105 after its first commit. Then nodes 102 and 103
// return, and continue the old quorum. It returns the voters of the recovery.
func overtakeRecovery(t *testing.T, c *quorumtest.Cluster) []bootstrap.Voter {
	t.Helper()
	loseMajority(c)
	c.Add(104)
	c.Add(105)
	voters := append(c.Voters()[:1], c.Voters()[3:]...)
	_, err := recoverUntil(t, c, voters, bootstrap.Recovery{Lost: []int32{102, 103}}, "committing on node 104")
	if err == nil {
		t.Fatal("the recovery was not interrupted")
	}
	c.Start(c.Nodes[1])
	c.Start(c.Nodes[2])
	time.Sleep(15 * time.Second)
	c.Await("the old quorum", func() bool { return c.Active() != nil })
	return voters
}

func TestRecoveryDoesNotResumeWhileTheOldQuorumWorks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		voters := overtakeRecovery(t, c)
		r := bootstrap.Recovery{Lost: []int32{102, 103}, Controllers: []string{c.Nodes[1].Addr}}
		_, err := recoverUntil(t, c, voters, r, "")
		wantRecoveryRefused(t, err, "the old quorum works again")

		c.Crash(c.Nodes[1])
		c.Crash(c.Nodes[2])
		done, err := recoverUntil(t, c, voters, r, "")
		if err != nil || !done.Resumed {
			t.Fatalf("%+v, %v", done, err)
		}
		wantLineage(t, c, done.Lineage)
	})
}

func TestUnfinishedRecoveryDoesNotHideNewerMetadata(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		overtakeRecovery(t, c)
		newer := c.Nodes[1].Image()
		for _, n := range c.Nodes[2:] {
			c.Wipe(n)
		}
		_, err := recoverUntil(t, c, c.Voters()[:3], bootstrap.Recovery{}, "")
		wantRecoveryRefused(t, err, "has never had an active controller")

		c.Wipe(c.Nodes[0])
		done, err := recoverUntil(t, c, c.Voters()[:3], bootstrap.Recovery{}, "")
		if err != nil || done.Report.Kept.Next != newer.NextOffset() {
			t.Fatalf("%v, report:\n%s", err, done.Report)
		}
	})
}

// The old directory of node 101 has the plan of the first recovery, and a configuration with one voter: its
// replacement.
func TestReplacedNodeOfARecoveryCanBeRecoveredAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		loseMajority(c)
		old, survivor := c.Nodes[0], c.Voters()[:1]
		first, err := recoverUntil(t, c, survivor, bootstrap.Recovery{Lost: []int32{102, 103}}, "")
		if err != nil {
			t.Fatal(err)
		}
		wantLineage(t, c, first.Lineage)
		replacement := c.Add(101)
		c.Change(quorumv1.QuorumChange_QUORUM_CHANGE_REPLACE, replacement)
		if c.Ended(old) == nil {
			t.Fatal("the replaced node exited without an error")
		}
		c.Crash(replacement)
		c.Start(old)
		second, err := recoverUntil(t, c, survivor, bootstrap.Recovery{Lost: []int32{101}}, "")
		if err != nil || second.AlreadyInitialised {
			t.Fatalf("already recovered: %t, error: %v\n%s", second.AlreadyInitialised, err, c.Describe())
		}
		wantLineage(t, c, second.Lineage)
	})
}

func TestRestoreDoesNotResumeWhileTheOldQuorumWorks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		r := bootstrap.Restoration{Image: loseMajority(c), Replace: true}
		c.Wipe(c.Nodes[0])
		c.Add(104)
		c.Add(105)
		voters := append(c.Voters()[:1], c.Voters()[3:]...)
		restoreUntil := func(stopAt string) (bootstrap.Restored, error) {
			ctx, opts := untilProgress(t, c, stopAt)
			return bootstrap.Restore(ctx, voters, r, opts)
		}
		if _, err := restoreUntil("committing on node 104"); err == nil {
			t.Fatal("the restore was not interrupted")
		}
		c.Start(c.Nodes[1])
		c.Start(c.Nodes[2])
		c.Await("the old quorum", func() bool { return c.Active() != nil })
		for _, r.EndRunning = range []bool{true, false} { // the committed plan cannot get that permission any more
			_, err := restoreUntil("")
			wantRefused(t, err, "2 of its 3 voters answer (102, 103)")
		}

		c.Crash(c.Nodes[1])
		c.Crash(c.Nodes[2])
		done, err := restoreUntil("")
		if err != nil || !done.Resumed {
			t.Fatalf("%+v, %v", done.Result, err)
		}
		wantLineage(t, c, done.Lineage)
	})
}
