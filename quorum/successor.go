package quorum

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/sleep"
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
				"fix", fmt.Sprintf("if the quorum was restored, stop this node; or confirm the address with --peer %d@%s", by.Peer.NodeID, by.Address))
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
			"node %d at %s reports that lineage %s has superseded this node's lineage %s", by.Peer.NodeID, by.Address, by.Lineage, img.Lineage().ID))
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
	if !s.peers.book.IsGiven(by.Address) && (!s.raft.serving.Load() || !slices.Contains(s.peers.memberAddresses(), by.Address)) {
		return errors.New("no member has registered the address")
	}
	return s.peers.authenticate(by.Peer, by.Address)
}

// maybeHint wakes confirm if a Status response comes from a newer lineage of this cluster. Raft's own
// connections can miss it, because a candidate dials neither learners nor bootstrap servers.
func (s *successor) maybeHint(a peerStatus) {
	if st := a.status; st.GetReady() && st.GetPlan().GetClusterId() == s.plan.ClusterID && st.GetLineage().GetNumber() > s.plan.Lineage.Number {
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
