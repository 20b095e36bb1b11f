package quorum

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// storedOffset returns the next metadata offset on disk. The image can be far behind it, because a restarted node
// applies nothing until it has a leader.
func (m *member) storedOffset(img *fsm.Image) int64 {
	d, err := raftstore.ReadOwnDisk(m.cfg.DataDir)
	if err != nil {
		m.logger.Warn("could not read the last metadata offset from disk", "error", err)
		return img.NextOffset()
	}
	return max(img.NextOffset(), d.Image.NextOffset())
}

// supersede stops the node and marks its directory, so that it never starts again.
//
// Because that is permanent, the report must come from an address that an operator gave. Any client of the quorum port
// can register a false address in the metadata. But a recovery may run on a learner, or on a voter that has moved, and
// this node must not help to elect a second controller. So a report from an address that a member proves stops the
// process, and leaves the directory unmarked (ADR 0076).
func (m *member) supersede(by transport.Successor) {
	if err := m.authenticateSuccessor(by); err != nil {
		if suppressed, due := m.successorLog.Allow("successor"); due {
			m.logger.Warn("an unverified peer reports that the quorum was restored; ignoring it",
				"address", by.Address, "lineage", by.Lineage.String(), "error", err, "suppressed", suppressed,
				"fix", fmt.Sprintf("if the quorum was restored, stop this node; or confirm the address with --peer %d@%s", by.Peer.NodeID, by.Address))
		}
		return
	}
	if m.outlives(by) || !m.superseded.CompareAndSwap(false, true) {
		return
	}
	img := m.machine.image.Load()
	if !m.node.book.IsGiven(by.Address) {
		m.node.fail(exit.Refused(
			fmt.Sprintf("if the quorum was restored or recovered, keep the directory until that is confirmed, and then run `skiff quorum rejoin --data-dir %s`; "+
				"otherwise stop the process at %s and start this node again", m.cfg.DataDir, by.Address),
			"node %d at %s reports that lineage %s has superseded this node's lineage %s", by.Peer.NodeID, by.Address, by.Lineage, img.Lineage().ID))
		return
	}
	stop, err := identity.MarkSuperseded(m.cfg.DataDir, identity.Supersession{
		Self: m.self, ClusterID: m.plan.ClusterID, Lineage: img.Lineage().ID, NextOffset: m.storedOffset(img), By: by,
	})
	if err != nil {
		m.logger.Error("could not mark the data directory as superseded", "error", err)
	}
	m.node.fail(stop)
}

// memberAddresses returns the addresses of the other members according to the metadata log.
func (m *member) memberAddresses() (addresses []string) {
	for _, peer := range m.otherServers() {
		if address, ok := m.node.registeredAddress(peer); ok {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// authenticateSuccessor returns nil if an operator gave the successor's address, or if it is a member's true address.
func (m *member) authenticateSuccessor(by transport.Successor) error {
	if !m.node.book.IsGiven(by.Address) && (!m.serving.Load() || !slices.Contains(m.memberAddresses(), by.Address)) {
		return errors.New("no member has registered the address")
	}
	return m.authenticate(by.Peer, by.Address)
}

// maybeHintSuccessor wakes confirmSuccessor if a Status response comes from a newer lineage of this cluster. Raft's own
// connections can miss it, because a candidate dials neither learners nor bootstrap servers.
func (m *member) maybeHintSuccessor(a peerStatus) {
	if s := a.status; s.GetReady() && s.GetPlan().GetClusterId() == m.plan.ClusterID && s.GetLineage().GetNumber() > m.plan.Lineage.Number {
		m.successorHint.set()
	}
}

// inquiryPause rate-limits confirmSuccessor, which any incoming connection can trigger.
const inquiryPause = 10 * time.Second

// confirmSuccessor handles incoming connections that report a restore. It verifies the report by dialing the addresses
// that an operator gave, and those of the members.
func (m *member) confirmSuccessor() {
	for {
		select {
		case <-m.successorHint:
		case <-m.ctx.Done():
			return
		}
		m.layer.Inquire(m.ctx, m.memberAddresses()...)
		m.alertPeers()
		if !m.sleep(inquiryPause) {
			return
		}
	}
}
