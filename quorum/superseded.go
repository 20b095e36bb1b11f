package quorum

import (
	"fmt"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// storedOffset is the metadata offset that comes next in the directory. A node that has just started, and has no leader any
// more, has applied next to nothing of its log: what the directory is worth as a witness is on its disk.
func (m *member) storedOffset(img *fsm.Image) int64 {
	d, err := raftstore.ReadOwnDisk(m.cfg.DataDir)
	if err != nil {
		m.logger.Warn("how far the directory goes could not be read", "error", err)
		return img.NextOffset()
	}
	return max(img.NextOffset(), d.Image.NextOffset())
}

// supersede ends the node for good. It writes the successor down, so that every later start of the directory is refused.
//
// Only an answer at an address that an operator gave counts. Every client of the quorum port can register a false address
// in the metadata, and a wrong end cannot be undone while the process runs.
func (m *member) supersede(by transport.Successor) {
	if !m.node.book.IsGiven(by.Address) {
		if suppressed, due := m.unconfirmed.Allow("successor"); due {
			m.logger.Warn("a quorum node reports that this node's lineage was replaced, but its address is known from the metadata only",
				"address", by.Address, "lineage", by.Lineage.String(), "suppressed", suppressed,
				"fix", fmt.Sprintf("if the quorum was restored, stop this node; or confirm the address with --peer %d@%s", by.Peer.NodeID, by.Address))
		}
		return
	}
	if !m.superseded.CompareAndSwap(false, true) {
		return
	}
	img := m.machine.image.Load()
	stop, err := identity.MarkSuperseded(m.cfg.DataDir, identity.Supersession{
		Self: m.self, ClusterID: m.plan.ClusterID, Lineage: img.Lineage().ID, NextOffset: m.storedOffset(img), By: by,
	})
	if err != nil {
		m.logger.Error("the successor could not be noted; the next start meets it again", "error", err)
	}
	m.node.fail(stop)
}

// inquiryPause is the least time between two rounds of questions that incoming connections cause.
const inquiryPause = 10 * time.Second

// confirmSuccessor asks the addresses that an operator gave when a node that dialed this one claims to be its successor.
func (m *member) confirmSuccessor() {
	for {
		select {
		case <-m.successorHint:
		case <-m.ctx.Done():
			return
		}
		m.layer.Inquire(m.ctx)
		if !m.sleep(inquiryPause) {
			return
		}
	}
}
