package quorum_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// replaceAll replaces each node as soon as before returns, and stops the old one. The logs are compacted each time, so
// that Raft does not bring the older entries to a new node. It returns the new nodes.
func replaceAll(t *testing.T, c *quorumtest.Cluster, before func(next *quorumtest.Node)) []*quorumtest.Node {
	t.Helper()
	var added []*quorumtest.Node
	for i, old := range slices.Clone(c.Nodes) {
		mustRegister(t, c, int32(1+i))
		c.AwaitSame()
		for _, n := range c.Running() {
			if err := n.TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		n := c.Add(old.ID)
		before(n)
		c.Change(replaceVoter, n)
		c.Crash(old)
		added = append(added, n)
	}
	return added
}

// warnsOfHistory reports whether a dry run of the replacement by n warns that the only copy of the history leaves.
func warnsOfHistory(t *testing.T, c *quorumtest.Cluster, n *quorumtest.Node) bool {
	t.Helper()
	tool := c.Client()
	defer tool.Close()
	req := &quorumv1.ChangeQuorumRequest{Change: replaceVoter, NodeId: n.ID, Address: n.Addr, DryRun: true}
	resp, err := tool.ChangeQuorum(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Contains(resp.GetWarning(), "has the only copy of the history")
}

func wantInHistory(t *testing.T, n *quorumtest.Node, want *fsm.Image) {
	t.Helper()
	got, err := n.HistoryLog().At(t.Context(), want.NextOffset())
	if err != nil || got.Digest() != want.Digest() || len(n.HistoryLog().Holes()) > 0 {
		t.Errorf("%s lacks the history of the first nodes: %v, spans %+v", n.Name, err, n.HistoryLog().Spans())
	}
}

func TestTheHistorySurvivesTheReplacementOfEveryNode(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{1, 3} {
		bubble(t, func(t *testing.T) {
			c := quorumtest.New(t, voters, func(cfg *quorum.Config) { cfg.TrailingBytes = 1 })
			early := c.Active().Image()
			for _, n := range replaceAll(t, c, func(*quorumtest.Node) {}) {
				restart(t, c, n)
				wantInHistory(t, n, early)
			}
		})
	}
}

// The copy takes longer than all three replacements. The operator waits with the last one until the warning is gone.
func TestASlowCopyOfTheHistoryGoesOnAfterTheVote(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
			cfg.TrailingBytes = 1
			quorum.FillsLate(cfg)
		})
		early := c.Active().Image()
		var warned []int32
		added := replaceAll(t, c, func(n *quorumtest.Node) {
			if warnsOfHistory(t, c, n) {
				warned = append(warned, n.ID)
				time.Sleep(time.Minute)
			}
			if warnsOfHistory(t, c, n) {
				t.Errorf("node %d still has the only copy", n.ID)
			}
		})
		if !slices.Equal(warned, []int32{103}) {
			t.Errorf("warnings for the nodes %v, want one for the last", warned)
		}
		time.Sleep(2 * time.Minute)
		for _, n := range added {
			wantInHistory(t, n, early)
		}
	})
}

func TestAVoteDoesNotWaitForTheHistory(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, quorum.NeverFills)
		started := time.Now()
		c.Change(replaceVoter, c.Add(c.Others(c.Active())[0].ID))
		if took := time.Since(started); took > 15*time.Second {
			t.Errorf("the replacement took %s", took)
		}
	})
}
