package quorum

import (
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/archive"
	"github.com/skiffmq/skiff/quorum/transport"
)

// Status is a node's state and its view of the quorum.
type Status struct {
	NodeID      int32
	DirectoryID fsm.UUID
	// Formatted is true after init or restore. Most other fields are unset until then.
	Formatted bool
	ClusterID string
	// RaftState is Follower, Candidate, Leader or Shutdown.
	RaftState string
	Term      uint64
	// LeaderID is the leader's node id, -1 if unknown.
	LeaderID int32
	// Members are the node ids in Raft's latest configuration, in ascending order.
	Members []int32
	// Image is nil before init.
	Image *fsm.Image
	// Active is true if this node is the active controller.
	Active bool
	// ActiveController is the active controller's host:port, or "" if unknown.
	ActiveController string
	// Frozen explains why the image cannot be trusted. It is normally empty.
	Frozen string
	// LeaderContactAge is the time since the leader's last message: 0 on the leader, negative if there was none.
	LeaderContactAge time.Duration
	// Positions in the Raft log.
	LastIndex, CommitIndex, AppliedIndex, SnapshotIndex uint64
	// TLS describes the certificate of the quorum port. It is empty without TLS.
	TLS []tlsfiles.Status
	// Archive is nil if archiving is disabled.
	Archive *archive.Status
	// History is nil if the node keeps no history.
	History *HistoryStatus
	// Ready is true if the node can serve requests. Otherwise NotReady has the reason.
	Ready    bool
	NotReady string
	// NotRegistered explains a persistent failure to register this node's address and features. It does not affect
	// Ready.
	NotRegistered string
}

// Status returns the node's current status without blocking.
func (n *Node) Status() Status {
	v := n.view.Load()
	s := Status{NodeID: v.self.NodeID, DirectoryID: v.self.Directory, LeaderID: -1, LeaderContactAge: -1, TLS: tlsfiles.NewSet(n.cfg.TLS).Status()}
	m := n.member.Load()
	if m == nil {
		s.NotReady = n.unformattedReason()
		return s
	}
	s.Formatted, s.ClusterID = true, m.local.plan.ClusterID
	m.fillStatus(&s)
	return s
}

func (m *member) fillStatus(s *Status) {
	s.RaftState, s.Term = m.raft.State().String(), m.raft.CurrentTerm()
	s.LeaderID, s.Members = m.raft.leaderID(), m.raft.memberIDs()
	s.Image, s.Active, s.ActiveController = m.machine.image.Load(), m.loop.Active(), m.peers.leaderAddress()
	s.LeaderContactAge = m.raft.leaderContactAge()
	s.LastIndex, s.CommitIndex, s.AppliedIndex = m.raft.LastIndex(), m.raft.CommitIndex(), m.raft.AppliedIndex()
	s.SnapshotIndex = m.snaps.index.Load()
	if m.archive != nil {
		archived := m.archive.Status()
		s.Archive = &archived
	}
	s.History = m.history.status()
	if f := m.machine.fault.Load(); f != nil {
		s.Frozen = f.Error()
	}
	s.NotReady = m.notReady(s)
	s.Ready = s.NotReady == ""
	s.NotRegistered = m.registrar.reason()
}

// statusProto returns the status in its wire form.
func (n *Node) statusProto() *quorumv1.StatusResponse {
	v, s := n.view.Load(), n.Status()
	out := &quorumv1.StatusResponse{
		NodeId: s.NodeID, DirectoryId: s.DirectoryID.Bytes(), State: v.state(), Plan: v.plan.Proto(),
		RaftState: s.RaftState, Term: s.Term, LeaderId: s.LeaderID,
		LastLogIndex: s.LastIndex, CommitIndex: s.CommitIndex, AppliedIndex: s.AppliedIndex, SnapshotIndex: s.SnapshotIndex,
		Active: s.Active, ActiveController: s.ActiveController, Frozen: s.Frozen,
		LeaderContactAgeMs: -1, Ready: s.Ready, NotReadyReason: s.NotReady,
	}
	out.IncarnationId = n.incarnation.Bytes()
	out.Build, out.TimeMs, out.NotRegistered = n.cfg.Build, time.Now().UnixMilli(), strings.ToValidUTF8(s.NotRegistered, "?")
	out.NewestLevel = fsm.NewestLevel
	n.describeTLS(out)
	if s.History != nil && s.History.Fault != nil {
		out.HistoryError = strings.ToValidUTF8(s.History.Fault.Error(), "?")
	}
	if s.History != nil && s.History.Next > s.History.First {
		out.HistoryFirstOffset = &s.History.First
	}
	if s.Archive != nil && s.Archive.Failing {
		out.ArchiveError = strings.ToValidUTF8(s.Archive.LastError, "?")
	}
	if v.state() == quorumv1.NodeState_NODE_STATE_UNFORMATTED {
		out.Wiped = n.wipedDirectory() != ""
		if reason := n.joining.Load(); reason != nil {
			out.Joining = strings.ToValidUTF8(*reason, "?")
		}
	}
	if s.LeaderContactAge >= 0 {
		out.LeaderContactAgeMs = s.LeaderContactAge.Milliseconds()
	}
	if img := s.Image; img != nil {
		id, digest := img.Lineage().ID, img.Digest()
		out.Lineage = &metadatav1.LineageID{Number: id.Number, Uuid: id.UUID.Bytes()}
		out.NextMetadataOffset, out.ControllerEpoch, out.Digest = img.NextOffset(), img.ControllerEpoch(), digest[:]
		out.Unconfirmed, out.Level = !img.Confirmed(), img.Level()
	}
	if m := n.member.Load(); m != nil {
		out.Voters, out.DiskLow = m.peers.votersProto(), m.space.low.Load()
		out.SecondQuorum, out.RolledBack = m.successor.secondQuorumText(), m.rollback.reason()
		out.DiskStalled, out.PeerProblems = m.watchdog.reason(), m.peers.problemsProto()
		out.MisdirectedClient = m.misdirected.recent()
		out.Learners = m.peers.serversProto(raft.Nonvoter)
		if s.Active {
			out.Membership = m.voters.membershipProto(m.voters.state(), fsm.QuorumVoter{})
		}
	}
	return out
}

func (v *view) state() quorumv1.NodeState {
	switch {
	case v.formatted:
		return quorumv1.NodeState_NODE_STATE_FORMATTED
	case v.plan != nil:
		return quorumv1.NodeState_NODE_STATE_PREPARED
	}
	return quorumv1.NodeState_NODE_STATE_UNFORMATTED
}

// leaderSilenceMax is how many heartbeat timeouts a follower stays ready without leader contact.
const leaderSilenceMax = 4

// applyLagMax is how many committed entries a node that has caught up may still have to apply. Every entry is committed
// a moment before it is applied, so with 0 a busy node would fail /readyz at random. It is one batch of hashicorp/raft.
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
		return fmt.Sprintf("this directory is empty, and the quorum knows this node by directory %s: %s",
			known, transport.LostDisk(n.cfg.NodeID))
	}
	return "not initialised: run skiff quorum init to create a cluster, or skiff quorum recover to get a lost one back"
}
