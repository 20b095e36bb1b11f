package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/transport"
)

// The superseded file permanently marks a directory whose quorum was replaced by a restore.
const (
	supersededFile   = "superseded"
	supersededMagic  = "SKQS"
	supersededFormat = 1
)

// superseded is the content of the file.
type superseded struct {
	// ClusterID and Lineage identify the directory's own metadata.
	ClusterID string  `json:"cluster_id"`
	Lineage   Lineage `json:"lineage"`
	// NextOffset is the directory's next metadata offset.
	NextOffset int64 `json:"next_metadata_offset"`
	// By is the restored lineage. ForkOffset is the first offset that it does not share with Lineage. Peer is the node
	// that reported it.
	By         Lineage `json:"by"`
	ForkOffset int64   `json:"fork_offset"`
	Peer       string  `json:"peer"`
	// At is the time of the report, in RFC 3339 format.
	At string `json:"at"`
}

func lineageInFile(id fsm.LineageID) Lineage {
	return Lineage{Number: id.Number, UUID: id.UUID.String()}
}

func (s *superseded) exitError(dir string, self transport.PeerID) *exit.Error {
	return exit.Refused(fmt.Sprintf("keep the directory until the restore is confirmed; to use this node again, run `skiff quorum rejoin --data-dir %s`, start it, "+
		"and run `skiff quorum add %d@HOST:PORT` unless it is a voter", dir, self.NodeID),
		"%s: a restore has replaced this node's quorum: lineage %d/%s of cluster %s was superseded by lineage %d/%s from metadata offset %d (this directory ends at %d); reported by node %s at %s",
		filepath.Join(dir, supersededFile), s.Lineage.Number, s.Lineage.UUID,
		s.ClusterID, s.By.Number, s.By.UUID, s.ForkOffset, s.NextOffset-1, s.Peer, s.At)
}

// refuseSuperseded fails if the directory has a superseded file.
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
