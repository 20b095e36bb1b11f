package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/transport"
)

// The second-quorum file records that the node's quorum was working when it met its successor.
const (
	secondQuorumFile   = "second-quorum"
	secondQuorumMagic  = "SKQ2"
	secondQuorumFormat = 1
)

// SecondQuorum describes a quorum that was recovered or restored by mistake, and does not supersede this node's.
type SecondQuorum struct {
	Lineage Lineage `json:"lineage"`
	// NodeID and Address identify one of its nodes.
	NodeID  int32  `json:"node_id"`
	Address string `json:"address"`
}

// Is reports whether s describes the quorum with that lineage. s may be nil.
func (s *SecondQuorum) Is(lineage fsm.LineageID) bool {
	return s != nil && s.Lineage == lineageInFile(lineage)
}

// String returns the lineage and the node.
func (s *SecondQuorum) String() string {
	return fmt.Sprintf("lineage %d/%s on node %d at %s", s.Lineage.Number, s.Lineage.UUID, s.NodeID, s.Address)
}

// MarkSecondQuorum writes the file into the data directory dir. It returns the description even if that fails.
func MarkSecondQuorum(dir string, other transport.Successor) (*SecondQuorum, error) {
	s := &SecondQuorum{Lineage: lineageInFile(other.Lineage), NodeID: other.Peer.NodeID, Address: other.Address}
	return s, writeJSON(filepath.Join(dir, secondQuorumFile), secondQuorumMagic, secondQuorumFormat, s)
}

// ReadSecondQuorum reads the file in the data directory dir. It returns nil if the file does not exist.
func ReadSecondQuorum(dir string) (*SecondQuorum, error) {
	s := new(SecondQuorum)
	switch err := readJSON(filepath.Join(dir, secondQuorumFile), secondQuorumMagic, s); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return s, nil
}
