package quorum_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/quorumtest"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

const (
	addVoter     = quorumv1.QuorumChange_QUORUM_CHANGE_ADD
	replaceVoter = quorumv1.QuorumChange_QUORUM_CHANGE_REPLACE
	removeVoter  = quorumv1.QuorumChange_QUORUM_CHANGE_REMOVE
)

func changeOf(change quorumv1.QuorumChange, n *quorumtest.Node) *quorumv1.ChangeQuorumRequest {
	return &quorumv1.ChangeQuorumRequest{Change: change, NodeId: n.ID, Address: n.Addr}
}

func requestChange(t *testing.T, c *quorumtest.Cluster, req *quorumv1.ChangeQuorumRequest) (*quorumv1.ChangeQuorumResponse, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	tool := c.Client()
	defer tool.Close()
	return tool.ChangeQuorum(ctx, req)
}

// startChange returns a function that waits for the change for 15 s.
func startChange(t *testing.T, c *quorumtest.Cluster, req *quorumv1.ChangeQuorumRequest) (await func() error) {
	t.Helper()
	accepted, err := requestChange(t, c, req)
	if err != nil {
		t.Fatalf("%v: %v\n%s", req, err, c.Describe())
	}
	return func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		tool := c.Client()
		defer tool.Close()
		_, err := tool.AwaitQuorumChange(ctx, req.GetNodeId(), accepted, nil)
		return err
	}
}

func wantMembers(t *testing.T, s *quorumv1.Membership, members int, margin int32) {
	t.Helper()
	if len(s.GetMembers()) != members || s.GetMargin() != margin {
		t.Fatalf("want %d members and margin %d, got %v", members, margin, s)
	}
}

func TestAWipedDiskIsReplacedWhileTheOthersRun(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) { cfg.TrailingBytes = 1 })
		leader := c.Active()
		mustRegister(t, c, 1)
		wiped := c.Others(leader)[0]
		snapshotBoth(t, c, wiped)
		mustRegister(t, c, 2)
		c.Wipe(wiped)
		if err := startChange(t, c, &quorumv1.ChangeQuorumRequest{Change: replaceVoter, NodeId: wiped.ID})(); err != nil {
			t.Fatal(err)
		}
		again, err := requestChange(t, c, changeOf(replaceVoter, wiped))
		if err != nil || again.GetChanged() || !again.GetDone() {
			t.Errorf("repeated request: %v, %v", again, err)
		}
		c.Init() // a deployment job may repeat it
		c.Crash(leader)
		c.AwaitSame() // needs the new vote
		if s := wiped.Status(); !hasBroker(wiped, 1) || !hasBroker(wiped, 2) || len(s.History.Holes) > 0 {
			t.Errorf("the new node lacks a broker, or has holes %v", s.History.Holes)
		}
	})
}

// The first snapshot of a restored quorum is not empty, so a new node must not apply the log to its own.
func TestARestoredQuorumGrowsFromOneNode(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		lost := quorumtest.New(t, 1, nil)
		mustRegister(t, lost, 1)
		img := lost.Active().Image()
		lost.Stop()
		c := quorumtest.Start(t, 1, nil)
		_, err := bootstrap.Restore(t.Context(), c.Voters(), bootstrap.Restoration{Image: img}, c.BootstrapOptions())
		if err != nil {
			t.Fatal(err)
		}
		second := c.Add(102)
		startChange(t, c, changeOf(addVoter, second))
		c.Change(addVoter, c.Add(103)) // both join side by side
		wantMembers(t, c.Change(addVoter, second), 3, 1)
		wantMembers(t, c.Change(removeVoter, c.Nodes[0]), 2, 0)
		c.Crash(c.Nodes[0])
		c.AwaitSame()
		if n := c.Nodes[2]; !hasBroker(n, 1) || len(n.Status().History.Holes) > 0 {
			t.Errorf("the new node lacks broker 1, or has holes %v", n.Status().History.Holes)
		}
	})
}

func TestALearnerVotesOnlyWhenEveryVoterReachesIt(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		leader := c.Active()
		follower, learner := c.Others(leader)[0], c.Add(leader.ID)
		c.Net.Cut(follower.Name, learner.Name)
		await := startChange(t, c, changeOf(replaceVoter, learner))
		if err := await(); err == nil || !strings.Contains(err.Error(), "cannot reach node") {
			t.Fatalf("got %v, want a timeout that names the connection", err)
		}
		if s := learner.Status(); s.Ready || !s.Formatted {
			t.Errorf("learner: ready %t, formatted %t", s.Ready, s.Formatted)
		}
		c.Net.Heal(follower.Name, learner.Name)
		wantMembers(t, c.Change(replaceVoter, learner), 3, 1)
		c.Await("the new voter to be ready", func() bool { return learner.Status().Ready })
	})
}

func TestANodeThatMissedAReplacementElectsTheNewVoter(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		leader := c.Active()
		away, replaced := c.Others(leader)[0], c.Others(leader)[1]
		c.Crash(away)
		wantMembers(t, c.Change(replaceVoter, c.Add(replaced.ID)), 3, 0)
		c.Crash(replaced)
		c.Crash(leader)
		c.Start(away)
		c.AwaitSame()
	})
}

// Raft falls back to an older snapshot. On a new node that is the empty one, to which the log must not be applied.
func TestANewNodeNeverFallsBackToItsEmptySnapshot(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, nil)
		n := c.Add(102)
		c.Change(addVoter, n)
		c.Crash(n)
		received, err := filepath.Glob(filepath.Join(n.Dir, raftstore.DirName, "snapshots", "1-1-*", "state.bin"))
		if err != nil || len(received) == 0 {
			t.Fatal(received, err)
		}
		for _, file := range received {
			if err := os.Truncate(file, 10); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := raftstore.ReadDisk(n.Dir); err == nil {
			t.Error("ReadDisk returned metadata")
		}
		if err := c.TryStart(n); err == nil || !strings.Contains(err.Error(), "when it joined") {
			t.Errorf("start: %v", err)
		}
	})
}

func TestAReplacementCanBeUndone(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, nil)
		learner := c.Add(101)
		await := startChange(t, c, changeOf(replaceVoter, learner))
		c.Await("the learner to receive the log", func() bool { return learner.Status().CommitIndex > 0 })
		c.Crash(learner)
		wantMembers(t, c.Change(replaceVoter, c.Nodes[0]), 1, 0)
		if err := await(); !errors.Is(err, client.ErrChangeOverridden) {
			t.Errorf("waiting for the first request: %v", err)
		}
	})
}

func TestUnsafeChangesAreRefused(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		leader := c.Active()
		others, twin, extra, foreign := c.Others(leader), c.Add(leader.ID), c.Add(104), c.Add(105)
		if _, err := bootstrap.Init(t.Context(), c.Voters()[5:], c.BootstrapOptions()); err != nil {
			t.Fatal(err)
		}
		conn := c.Conn("tool", leader.Addr)
		defer conn.Close()
		service := quorumv1.NewQuorumServiceClient(conn)
		refused := func(req *quorumv1.ChangeQuorumRequest, code controllerv1.ErrorCode, text string) {
			t.Helper()
			if _, err := service.ChangeQuorum(t.Context(), req); detailOf(err) != code || !strings.Contains(err.Error(), text) {
				t.Errorf("%v: got %v, want %s with %q", req, err, code, text)
			}
		}
		const invalid, notFound = controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, controllerv1.ErrorCode_ERROR_CODE_VOTER_NOT_FOUND
		otherDirectory := idOf(9, 9).Bytes()
		refused(changeOf(addVoter, twin), controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_VOTER, "already votes")
		refused(&quorumv1.ChangeQuorumRequest{Change: addVoter, NodeId: 101, Address: "nowhere:9093", DirectoryId: otherDirectory},
			controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_VOTER, "already votes")
		refused(changeOf(replaceVoter, extra), notFound, "skiff quorum add")
		refused(changeOf(addVoter, foreign), invalid, "belongs to cluster")
		refused(&quorumv1.ChangeQuorumRequest{}, invalid, "unknown change")
		refused(&quorumv1.ChangeQuorumRequest{Change: addVoter, NodeId: 7, Address: extra.Addr}, invalid,
			"is node 104, not 7")
		refused(&quorumv1.ChangeQuorumRequest{
			Change: addVoter, NodeId: 104, Address: extra.Addr, DirectoryId: otherDirectory,
		}, invalid, "has directory")
		refused(&quorumv1.ChangeQuorumRequest{Change: removeVoter, NodeId: 101, DirectoryId: otherDirectory}, notFound,
			"does not have directory")
		refused(changeOf(removeVoter, others[0]), invalid, "--accept-no-margin")
		c.Isolate(others[1]) // the request follows before any heartbeat is missed
		refused(&quorumv1.ChangeQuorumRequest{Change: removeVoter, NodeId: others[0].ID, AcceptNoMargin: true}, invalid,
			"1 of 2 voters")

		dryRun := changeOf(addVoter, extra)
		dryRun.DryRun = true
		if resp, err := service.ChangeQuorum(t.Context(), dryRun); err != nil ||
			len(resp.GetSteps()) != 2 || resp.GetWarning() == "" {
			t.Errorf("dry run: %v, %v", resp, err)
		}
		if leader.Image().NumQuorumVoters() != 0 || extra.Status().Formatted {
			t.Error("a refused request or a dry run had an effect")
		}
	})
}

// Replacing a running node passes through four voters. The other three must survive the leader's failure even if it
// could reach only the node that it was removing.
func TestAnUncommittedRemovalDoesNotBlockTheElection(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 4, nil)
		c.AwaitSame()
		leader := c.Active()
		others := c.Others(leader)
		for _, n := range others[1:] {
			c.Net.Partition(leader.Name, n.Name)
		}
		leader.StartRemoval(others[0].Node)
		time.Sleep(100 * time.Millisecond)
		c.Crash(leader)
		c.Await("a new controller", func() bool { return c.Active() != nil })
	})
}
