package bootstrap_test

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// recoverUntil runs a recovery, and interrupts it at the first progress line that contains stopAt, if that is not "".
func recoverUntil(
	t *testing.T, c *quorumtest.Cluster, voters []bootstrap.Voter, r bootstrap.Recovery, stopAt string,
) (bootstrap.Recovered, error) {
	t.Helper()
	ctx, opts := untilProgress(t, c, stopAt)
	return bootstrap.Recover(ctx, voters, r, opts)
}

// untilProgress returns a context that ends when the options' progress function receives a line with stopAt.
func untilProgress(t *testing.T, c *quorumtest.Cluster, stopAt string) (context.Context, bootstrap.Options) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	opts := c.BootstrapOptions()
	opts.Progress = func(line string) {
		if stopAt != "" && strings.Contains(line, stopAt) {
			cancel()
		}
	}
	return ctx, opts
}

// loseMajority stops nodes 102 and 103, and returns the image that all nodes had.
func loseMajority(c *quorumtest.Cluster) *fsm.Image {
	time.Sleep(3 * time.Second) // all nodes register
	c.AwaitSame()
	c.Isolate(c.Nodes[0]) // no election may succeed between the two crashes
	c.Crash(c.Nodes[1])
	c.Crash(c.Nodes[2])
	c.Heal(c.Nodes[0])
	return c.Nodes[0].Image()
}

func wantRecoveryRefused(t *testing.T, err error, text string) {
	t.Helper()
	var refused *exit.Error
	if !errors.As(err, &refused) || refused.Code != exit.CodeRefused ||
		!strings.Contains(refused.Cause+refused.Fix, text) {
		t.Fatalf("got %v, want a refusal with %q", err, text)
	}
}

func wantLineage(t *testing.T, c *quorumtest.Cluster, want fsm.LineageID) {
	t.Helper()
	c.AwaitSame()
	if got := c.Active().Image().Lineage().ID; got != want {
		t.Fatalf("the quorum has lineage %s, want %s", got, want)
	}
}

// One cluster loses its majority again and again, so each round also recovers a recovered quorum.
func TestInterruptedRecoveryResumes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		for _, stopAt := range []string{
			"preparing node 102", "committing on node 101", "committing on node 102", "committing on node 103",
		} {
			lost := loseMajority(c)
			for _, n := range c.Nodes[1:] {
				n.Dir = t.TempDir()
				c.Start(n)
			}
			if _, err := recoverUntil(t, c, c.Voters(), bootstrap.Recovery{}, stopAt); err == nil {
				t.Fatalf("%s: the recovery was not interrupted", stopAt)
			}
			if stopAt == "committing on node 102" {
				_, err := bootstrap.Abandon(t.Context(), c.Voters()[1:], false, c.BootstrapOptions())
				wantRecoveryRefused(t, err, "already committed")
			}
			c.Crash(c.Nodes[0])
			c.Start(c.Nodes[0])
			done, err := recoverUntil(t, c, c.Voters(), bootstrap.Recovery{}, "")
			if err != nil || done.Report.Unknown.First != lost.NextOffset() ||
				done.Lineage.Number != lost.Lineage().ID.Number+1 {
				t.Fatalf("%s: %+v, %v", stopAt, done, err)
			}
			wantLineage(t, c, done.Lineage)
			again, err := recoverUntil(t, c, c.Voters(), bootstrap.Recovery{}, "")
			if err != nil || !again.AlreadyInitialised || again.Report.String() != done.Report.String() {
				t.Fatalf("%s: repeated: %+v, %v", stopAt, again, err)
			}
			old, err := raftstore.ReadDisk(filepath.Join(c.Nodes[0].Dir, "before-recovery-"+done.PlanID.String()))
			if err != nil || old.Image.Digest() != lost.Digest() {
				t.Fatalf("%s: the old store was not kept: %v", stopAt, err)
			}
		}
	})
}

func TestRecoveryIsRefusedWhileTheMajorityExists(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		survivor, lost := c.Voters()[:1], bootstrap.Recovery{Lost: []int32{102, 103}}
		c.AwaitSame()
		_, err := recoverUntil(t, c, survivor, lost, "")
		wantRecoveryRefused(t, err, "is the leader")

		original := loseMajority(c).Lineage().ID
		_, err = recoverUntil(t, c, survivor, bootstrap.Recovery{Lost: []int32{102}}, "")
		wantRecoveryRefused(t, err, "--lost 102,103")

		// Node 102 returns after the first check. The second check must undo the preparation.
		c.Isolate(c.Nodes[1])
		opts := c.BootstrapOptions()
		opts.Progress = func(line string) {
			if strings.HasPrefix(line, "preparing") {
				c.Start(c.Nodes[1])
			}
		}
		_, err = bootstrap.Recover(t.Context(), survivor, lost, opts)
		wantRecoveryRefused(t, err, "nodes 101, 102 can elect a leader")
		c.Heal(c.Nodes[1])
		wantLineage(t, c, original)
	})
}

func TestPreparedSurvivorDoesNotVoteUntilAbandoned(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		survivor, lost := c.Voters()[:1], bootstrap.Recovery{Lost: []int32{102, 103}}
		original := loseMajority(c).Lineage().ID
		if _, err := recoverUntil(t, c, survivor, lost, "committing"); err == nil {
			t.Fatal("the recovery was not interrupted")
		}
		c.Crash(c.Nodes[0])
		c.Start(c.Nodes[0])
		c.Start(c.Nodes[1])
		time.Sleep(10 * time.Second)
		if c.Active() != nil || !strings.Contains(c.Nodes[0].Status().NotReady, "--abandon") {
			t.Fatalf("the old quorum continued:\n%s", c.Describe())
		}
		_, err := recoverUntil(t, c, survivor, lost, "")
		wantRecoveryRefused(t, err, "--abandon")
		if ids, err := bootstrap.Abandon(t.Context(), survivor, false, c.BootstrapOptions()); err != nil || len(ids) != 1 {
			t.Fatalf("abandoned on %v: %v", ids, err)
		}
		wantLineage(t, c, original)
	})
}

// After a correct recovery, two old nodes must not form a quorum again.
func TestOldNodesStopAfterARecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		loseMajority(c)
		done, err := recoverUntil(t, c, c.Voters()[:1], bootstrap.Recovery{Lost: []int32{102, 103}}, "")
		if err != nil {
			t.Fatal(err)
		}
		wantLineage(t, c, done.Lineage)
		c.Start(c.Nodes[1])
		c.Start(c.Nodes[2])
		wantSuperseded(t, c.Ended(c.Nodes[1]), done.Lineage)
		wantSuperseded(t, c.Ended(c.Nodes[2]), done.Lineage)
	})
}

func TestRestoreCanEndAWorkingQuorumOnRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		c.Crash(c.Nodes[0])
		c.Nodes[0].Dir = t.TempDir()
		c.Start(c.Nodes[0])
		time.Sleep(15 * time.Second)
		c.Await("an active controller", func() bool { return c.Active() != nil })
		r := bootstrap.Restoration{Image: c.Active().Image(), Replace: true, EndRunning: true, GoBack: true}
		done, err := bootstrap.Restore(t.Context(), c.Voters()[:1], r, c.BootstrapOptions())
		if err != nil {
			t.Fatal(err)
		}
		wantSuperseded(t, c.Ended(c.Nodes[1]), done.Lineage)
		wantSuperseded(t, c.Ended(c.Nodes[2]), done.Lineage)
	})
}

// Reports are bounded in number and size (I20), and a false one stops the controller only until it expires.
func TestFalseBrokerReportsHaveNoLastingEffect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, nil)
		img, conn := c.Active().Image(), c.Conn("attacker", c.Nodes[0].Addr)
		defer conn.Close()
		node := quorumv1.NewRecoveryServiceClient(conn)
		report := func(id int32, clusterID string, next int64) error {
			_, err := node.ReportPosition(t.Context(), &quorumv1.ReportPositionRequest{Position: &quorumv1.BrokerPosition{
				BrokerId: id, ClusterId: clusterID, Lineage: img.Lineage().ID.Proto(),
				Applied: recovery.Position{Next: next}.Proto(),
			}})
			return err
		}
		if report(-1, img.ClusterID(), 1) == nil || report(1, "x", 1) == nil ||
			report(1, strings.Repeat("x", 1000), 1) == nil {
			t.Error("an invalid report was accepted")
		}
		if err := report(1, img.ClusterID(), 1000); err != nil {
			t.Fatal(err)
		}
		c.Await("the controller to stop", func() bool { return c.Active() == nil })
		c.Await("the controller to resume", func() bool { return c.Active() != nil })
		for id := range int32(1030) {
			if err := report(id, img.ClusterID(), 1); err != nil {
				t.Fatal(err)
			}
		}
		if found, err := node.Inspect(t.Context(), &quorumv1.InspectRequest{}); err != nil ||
			len(found.GetBrokers()) != 1024 {
			t.Fatalf("the node keeps %d reports: %v", len(found.GetBrokers()), err)
		}
	})
}
