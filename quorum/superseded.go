package quorum

import (
	"fmt"
	"time"

	"github.com/skiffmq/skiff/fsm"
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
// can register a false address in the metadata.
func (m *member) supersede(by transport.Successor) {
	if !m.node.book.IsGiven(by.Address) {
		if suppressed, due := m.successorLog.Allow("successor"); due {
			m.logger.Warn("an unverified peer reports that the quorum was restored; ignoring it",
				"address", by.Address, "lineage", by.Lineage.String(), "suppressed", suppressed,
				"fix", fmt.Sprintf("if the quorum was restored, stop this node; or confirm the address with --peer %d@%s", by.Peer.NodeID, by.Address))
		}
		return
	}
	if m.outlives(by) || !m.superseded.CompareAndSwap(false, true) {
		return
	}
	img := m.machine.image.Load()
	stop, err := identity.MarkSuperseded(m.cfg.DataDir, identity.Supersession{
		Self: m.self, ClusterID: m.plan.ClusterID, Lineage: img.Lineage().ID, NextOffset: m.storedOffset(img), By: by,
	})
	if err != nil {
		m.logger.Error("could not mark the data directory as superseded", "error", err)
	}
	m.node.fail(stop)
}

// inquiryPause rate-limits confirmSuccessor, which any incoming connection can trigger.
const inquiryPause = 10 * time.Second

// confirmSuccessor handles incoming connections that report a restore. It verifies the report by dialing the addresses
// that an operator gave.
func (m *member) confirmSuccessor() {
	for {
		select {
		case <-m.successorHint:
		case <-m.ctx.Done():
			return
		}
		m.layer.Inquire(m.ctx)
		m.alertPeers()
		if !m.sleep(inquiryPause) {
			return
		}
	}
}
