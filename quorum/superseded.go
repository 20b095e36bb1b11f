package quorum

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// supersededFile says that another lineage has taken the place of the directory's, for good.
const (
	supersededFile   = "superseded"
	supersededMagic  = "SKQS"
	supersededFormat = 1
)

// superseded is the content of the file.
type superseded struct {
	// ClusterID and Lineage are the directory's.
	ClusterID string      `json:"cluster_id"`
	Lineage   planLineage `json:"lineage"`
	// NextOffset of the metadata that the directory holds.
	NextOffset int64 `json:"next_metadata_offset"`
	// By is the successor, ForkOffset the first metadata offset of Lineage that it does not continue, Peer who said so.
	By         planLineage `json:"by"`
	ForkOffset int64       `json:"fork_offset"`
	Peer       string      `json:"peer"`
	// At is when, RFC 3339.
	At string `json:"at"`
}

func lineageInFile(id fsm.LineageID) planLineage {
	return planLineage{Number: id.Number, UUID: id.UUID.String()}
}

// stop is the refusal of a directory that was superseded.
func (s *superseded) stop(dir string, self transport.PeerID) *exit.Error {
	return exit.Refused("keep the directory as a witness or move it away, and do not start it again; "+transport.LostDisk(self.NodeID),
		"%s: lineage %d/%s of cluster %s was superseded by lineage %d/%s, which continues it from metadata offset %d (this directory has it up to %d); node %s said so at %s",
		filepath.Join(dir, supersededFile), s.Lineage.Number, s.Lineage.UUID, s.ClusterID, s.By.Number, s.By.UUID, s.ForkOffset, s.NextOffset-1, s.Peer, s.At)
}

// refuseSuperseded refuses a directory whose lineage another one has taken the place of.
func (id *identity) refuseSuperseded() error {
	s := new(superseded)
	switch err := readSmall(filepath.Join(id.cfg.DataDir, supersededFile), supersededMagic, s); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return s.stop(id.cfg.DataDir, id.meta.self())
}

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
	if !m.ended.CompareAndSwap(false, true) {
		return
	}
	img := m.machine.image.Load()
	s := &superseded{
		ClusterID: m.plan.ClusterID, Lineage: lineageInFile(img.Lineage().ID), NextOffset: m.storedOffset(img),
		By: lineageInFile(by.Lineage), ForkOffset: by.ForkOffset, Peer: by.Peer.String(), At: time.Now().UTC().Format(time.RFC3339),
	}
	stop := s.stop(m.cfg.DataDir, m.self)
	if err := writeSmall(filepath.Join(m.cfg.DataDir, supersededFile), supersededMagic, supersededFormat, s); err != nil {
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
		if !m.rest(inquiryPause) {
			return
		}
	}
}
