package identity

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/exit"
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
	ClusterID string  `json:"cluster_id"`
	Lineage   Lineage `json:"lineage"`
	// NextOffset of the metadata that the directory holds.
	NextOffset int64 `json:"next_metadata_offset"`
	// By is the successor, ForkOffset the first metadata offset of Lineage that it does not continue, Peer who said so.
	By         Lineage `json:"by"`
	ForkOffset int64   `json:"fork_offset"`
	Peer       string  `json:"peer"`
	// At is when, RFC 3339.
	At string `json:"at"`
}

func lineageInFile(id fsm.LineageID) Lineage {
	return Lineage{Number: id.Number, UUID: id.UUID.String()}
}

// exitError is the refusal of a directory that was superseded.
func (s *superseded) exitError(dir string, self transport.PeerID) *exit.Error {
	return exit.Refused("keep the directory as a witness or move it away, and do not start it again; "+transport.LostDisk(self.NodeID),
		"%s: lineage %d/%s of cluster %s was superseded by lineage %d/%s, which continues it from metadata offset %d (this directory has it up to %d); node %s said so at %s",
		filepath.Join(dir, supersededFile), s.Lineage.Number, s.Lineage.UUID, s.ClusterID, s.By.Number, s.By.UUID, s.ForkOffset, s.NextOffset-1, s.Peer, s.At)
}

// refuseSuperseded refuses a directory whose lineage another one has taken the place of.
func (d *Directory) refuseSuperseded() error {
	s := new(superseded)
	switch err := readJSON(filepath.Join(d.cfg.DataDir, supersededFile), supersededMagic, s); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return s.exitError(d.cfg.DataDir, d.meta.self())
}

// Supersession describes a node whose lineage was replaced by a restore.
type Supersession struct {
	Self transport.PeerID
	// ClusterID, Lineage and NextOffset describe the metadata in the node's directory.
	ClusterID  string
	Lineage    fsm.LineageID
	NextOffset int64
	By         transport.Successor
}

// MarkSuperseded writes a file to dir that makes every later Open fail. It returns the error that the node must exit
// with, even if the file could not be written.
func MarkSuperseded(dir string, what Supersession) (*exit.Error, error) {
	s := &superseded{
		ClusterID: what.ClusterID, Lineage: lineageInFile(what.Lineage), NextOffset: what.NextOffset,
		By: lineageInFile(what.By.Lineage), ForkOffset: what.By.ForkOffset, Peer: what.By.Peer.String(),
		At: time.Now().UTC().Format(time.RFC3339),
	}
	return s.exitError(dir, what.Self), writeJSON(filepath.Join(dir, supersededFile), supersededMagic, supersededFormat, s)
}
