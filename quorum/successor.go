package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

type successorConfig struct {
	*local
	raft    *raftNode
	machine *stateMachine
	peers   *peers
	// opened is when the process opened the node.
	opened time.Time
}

// successor handles reports that a restore or a recovery has replaced this quorum.
type successor struct {
	successorConfig
	// superseded is set once a restore is known to have replaced this quorum.
	superseded atomic.Bool
	// hint wakes confirm.
	hint   signal
	second secondQuorum
	// logLimit rate-limits the log lines about a successor.
	logLimit loglimit.Limiter
}

// newSuccessor returns a successor. second is the content of the second-quorum file, or nil.
func newSuccessor(c successorConfig, second *identity.SecondQuorum) *successor {
	s := &successor{successorConfig: c, hint: make(signal, 1)}
	s.second.recorded.Store(second)
	return s
}

// storedOffset returns the next metadata offset on disk. The image can be far behind it, because a restarted node
// applies nothing until it has a leader.
func (s *successor) storedOffset(img *fsm.Image) int64 {
	d, err := raftstore.ReadOwnDisk(s.cfg.DataDir)
	if err != nil {
		s.logger.Warn("could not read the last metadata offset from disk", "error", err)
		return img.NextOffset()
	}
	return max(img.NextOffset(), d.Image.NextOffset())
}

// supersede stops the node and marks its directory, so that it never starts again.
//
// Because that is permanent, the report must come from an address that an operator gave. Any client of the quorum port
// can register a false address in the metadata. But a recovery may run on a learner, or on a voter that has moved, and
// this node must not help to elect a second controller. So a report from an address that a member proves stops the
// process, and leaves the directory unmarked.
func (s *successor) supersede(by transport.Successor) {
	if err := s.authenticateSuccessor(by); err != nil {
		if suppressed, due := s.logLimit.Allow("successor"); due {
			s.logger.Warn("an unverified peer reports that the quorum was restored; ignoring it",
				"address", by.Address, "lineage", by.Lineage.String(), "error", err, "suppressed", suppressed,
				"fix", fmt.Sprintf("if the quorum was restored, stop this node; or confirm the address with --peer %d@%s",
					by.Peer.NodeID, by.Address))
		}
		return
	}
	if s.outlives(by) || !s.superseded.CompareAndSwap(false, true) {
		return
	}
	img := s.machine.image.Load()
	if !s.peers.book.IsGiven(by.Address) {
		s.fail(exit.Refused(
			fmt.Sprintf("if the quorum was restored or recovered, keep the directory until that is confirmed, and then run `skiff quorum rejoin --data-dir %s`; "+
				"otherwise stop the process at %s and start this node again", s.cfg.DataDir, by.Address),
			"node %d at %s reports that lineage %s has superseded this node's lineage %s",
			by.Peer.NodeID, by.Address, by.Lineage, img.Lineage().ID))
		return
	}
	stop, err := identity.MarkSuperseded(s.cfg.DataDir, identity.Supersession{
		Self: s.self, ClusterID: s.plan.ClusterID, Lineage: img.Lineage().ID, NextOffset: s.storedOffset(img), By: by,
	})
	if err != nil {
		s.logger.Error("could not mark the data directory as superseded", "error", err)
	}
	s.fail(stop)
}

// authenticateSuccessor returns nil if an operator gave the successor's address, or if it is a member's true address.
func (s *successor) authenticateSuccessor(by transport.Successor) error {
	if !s.peers.book.IsGiven(by.Address) &&
		(!s.raft.serving.Load() || !slices.Contains(s.peers.memberAddresses(), by.Address)) {
		return errors.New("no member has registered the address")
	}
	return s.peers.authenticate(by.Peer, by.Address)
}

// maybeHint wakes confirm if a Status response comes from a newer lineage of this cluster. Raft's own
// connections can miss it, because a candidate dials neither learners nor bootstrap servers.
func (s *successor) maybeHint(a peerStatus) {
	if st := a.status; st.GetReady() && st.GetPlan().GetClusterId() == s.plan.ClusterID &&
		st.GetLineage().GetNumber() > s.plan.Lineage.Number {
		s.hint.set()
	}
}

// inquiryPause rate-limits confirm, which any incoming connection can trigger.
const inquiryPause = 10 * time.Second

// confirm handles incoming connections that report a restore. It verifies the report by dialing the addresses
// that an operator gave, and those of the members.
func (s *successor) confirm() {
	for {
		select {
		case <-s.hint:
		case <-s.ctx.Done():
			return
		}
		s.raft.layer.Inquire(s.ctx, s.peers.memberAddresses()...)
		s.alertPeers()
		if !sleep.For(s.ctx, inquiryPause) {
			return
		}
	}
}

// An operator on the small side of a network partition can declare a working majority lost. When the partition heals,
// that majority meets its successor. It must not stop, because it has the newer metadata and probably most brokers.
//
// So a node that has a leader at that moment keeps running. It records the decision on disk and alerts its peers.
// Otherwise the next election or restart, in which no node has a leader, would stop the quorum after all
// (docs/internals/design/recovery.md#two-quorums).
const (
	// electionAllowance is how long a working quorum may be without a leader.
	electionAllowance = 10 * time.Second
	// secondQuorumTTL is how long Status reports a second quorum after the last contact.
	secondQuorumTTL = time.Minute
)

// secondQuorum is what a member knows about a successor that has not superseded it.
type secondQuorum struct {
	recorded atomic.Pointer[identity.SecondQuorum]
	// deciding is set while a goroutine writes the second-quorum file.
	deciding atomic.Bool
	// seen is the time of the last handshake with it, or nil.
	seen atomic.Pointer[time.Time]
}

// outlives reports whether this node keeps running although it has met a successor. It also returns true if it cannot
// decide yet; Raft then dials again.
func (s *successor) outlives(by transport.Successor) bool {
	if !s.second.recorded.Load().Is(by.Lineage) {
		if !s.raft.serving.Load() {
			return true
		}
		// Old nodes that restart together can elect a leader before the successor responds. That leader does not count.
		if time.Since(s.opened) < electionAllowance {
			return false
		}
		if age := s.raft.leaderContactAge(); age < 0 || age > electionAllowance {
			return false
		}
		theirs, err := s.peers.fetchStatus(s.ctx, by.Address)
		if theirs.GetPlan().GetSnapshot().GetEndsRunning() && s.peers.book.IsGiven(by.Address) {
			return false
		}
		if err != nil || !s.raft.hasWorkingLeader() || !s.second.deciding.CompareAndSwap(false, true) {
			return true
		}
		defer s.second.deciding.Store(false)
		recorded, err := identity.MarkSecondQuorum(s.cfg.DataDir, by)
		if err != nil {
			s.logger.Error("could not record the second quorum in the data directory", "error", err)
		}
		s.second.recorded.Store(recorded)
	}
	s.second.seen.Store(new(time.Now()))
	s.hint.set() // keeps confirm checking until the second quorum is gone
	if suppressed, due := s.logLimit.Allow("second quorum"); due {
		s.logger.Error("the cluster has a second quorum; this one keeps running",
			"address", by.Address, "lineage", by.Lineage.String(),
			"suppressed", suppressed, "fix", `stop one of them; see "Two quorums" in docs/operate/recovery.md`)
	}
	return true
}

// secondQuorumText describes both quorums, or returns "" if there is only this one.
func (s *successor) secondQuorumText() string {
	if seen := s.second.seen.Load(); seen == nil || time.Since(*seen) > secondQuorumTTL {
		return ""
	}
	return fmt.Sprintf("the cluster has two quorums: the original with lineage %s on node %d, and a recovered one with %s",
		s.plan.LineageID(), s.self.NodeID, s.second.recorded.Load())
}

// alertPeers makes the followers look for the second quorum. They rarely dial, so they would not meet it before the
// next election.
func (s *successor) alertPeers() {
	if s.secondQuorumText() == "" || s.raft.State() != raft.Leader {
		return
	}
	for _, peer := range s.raft.otherServers() {
		if err := s.alertPeer(peer); err != nil {
			s.logger.Debug("could not alert a peer to the second quorum", "peer", peer.String(), "error", err)
		}
	}
}

func (s *successor) alertPeer(peer transport.PeerID) error {
	ctx, cancel := context.WithTimeout(s.ctx, 2*statusTimeout)
	defer cancel()
	found, err := s.peers.find(ctx, peer)
	if err != nil {
		return err
	}
	conn, err := s.peers.dialQuorum(found.address)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = quorumv1.NewRecoveryServiceClient(conn).FindSuccessor(ctx, &quorumv1.FindSuccessorRequest{})
	return err
}

// FindSuccessor wakes successor.confirm.
func (s *recoveryService) FindSuccessor(context.Context, *quorumv1.FindSuccessorRequest) (*quorumv1.FindSuccessorResponse, error) {
	if m := s.node.member.Load(); m != nil {
		m.successor.hint.set()
	}
	return &quorumv1.FindSuccessorResponse{}, nil
}
