package quorum

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/quorum/transport"
)

// leaderSilenceMax is how many heartbeat timeouts a follower stays ready without leader contact.
const leaderSilenceMax = 4

// applyLagMax is how many committed entries a node that has caught up may still have to apply. Every entry is committed a
// moment before it is applied, so with 0 a busy node would fail /readyz at random. It is one batch of hashicorp/raft.
const applyLagMax = appendEntriesMax

// keepsUp reports whether the node has applied all committed entries once, and has not fallen behind.
func (m *member) keepsUp(s *Status) bool {
	if s.CommitIndex > 0 && s.AppliedIndex >= s.CommitIndex {
		m.caughtUp.Store(true)
	}
	return m.caughtUp.Load() && s.AppliedIndex+applyLagMax >= s.CommitIndex
}

// notReady returns why /readyz fails, or "".
func (m *member) notReady(s *Status) string {
	switch {
	case s.Frozen != "":
		return "image: " + s.Frozen
	case m.rollback.reason() != "":
		return "quorum: " + m.rollback.reason() + "; run `skiff quorum recover --dry-run`"
	case m.watchdog.stall.Load() != nil:
		return m.watchdog.reason()
	case s.LeaderID < 0:
		return "quorum: no leader" + m.peers.problemsText()
	case s.LeaderContactAge < 0 || s.LeaderContactAge > leaderSilenceMax*m.local.cfg.timeout():
		return fmt.Sprintf("quorum: no contact with the leader for %s", s.LeaderContactAge.Round(time.Millisecond))
	case !m.keepsUp(s):
		return fmt.Sprintf("quorum: catching up, applied index %d of %d", s.AppliedIndex, s.CommitIndex)
	case s.Image == nil || s.Image.ClaimOffset() < 0:
		return "quorum: waiting for the first active controller"
	case m.raft.State() == raft.Leader && !s.Active:
		return "quorum: elected leader, not yet the active controller"
	case !m.raft.committed.votes(m.local.self): // a rolling restart must not go on to the next node yet
		return "quorum: this node is not a voter"
	}
	return ""
}

// unformattedReason explains why an uninitialised node is not ready.
func (n *Node) unformattedReason() string {
	if n.view.Load().recovering {
		return recoveryPending
	}
	if reason := n.joining.Load(); reason != nil && n.view.Load().plan == nil {
		return "this directory is empty; waiting to join the quorum: " + *reason
	}
	if known := n.wipedDirectory(); known != "" {
		return fmt.Sprintf("this directory is empty, and the quorum knows this node by directory %s: %s", known, transport.LostDisk(n.cfg.NodeID))
	}
	return "not initialised: run skiff quorum init to create a cluster, or skiff quorum recover to get a lost one back"
}
