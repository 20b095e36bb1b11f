package quorum

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/transport"
)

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
		s.logger.Error("the cluster has a second quorum; this one keeps running", "address", by.Address, "lineage", by.Lineage.String(),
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
