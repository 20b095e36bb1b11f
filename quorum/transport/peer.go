package transport

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
)

// PeerID is the Raft identity of a quorum node: its node id and the UUID of its data directory, as in KIP-853. A
// replaced disk gets a new identity, because it has lost its votes and could otherwise vote twice in one term.
type PeerID struct {
	// NodeID is never negative.
	NodeID int32
	// Directory is the uuid of the node's directory.
	Directory fsm.UUID
}

// String is "<node id>.<directory uuid>", for example "101.AAECAwQFBgcICQoLDA0ODw".
func (p PeerID) String() string {
	return strconv.FormatInt(int64(p.NodeID), 10) + "." + p.Directory.String()
}

// ServerID is the id of the node in Raft's configuration.
func (p PeerID) ServerID() raft.ServerID { return raft.ServerID(p.String()) }

// ServerAddress is the node's address in Raft's configuration. It equals ServerID.
func (p PeerID) ServerAddress() raft.ServerAddress { return raft.ServerAddress(p.String()) }

// IsZero reports whether the id is unset.
func (p PeerID) IsZero() bool { return p == PeerID{} }

// ErrPeerID is returned by ParsePeerID for malformed input.
var ErrPeerID = errors.New("invalid peer id")

// ParsePeerID is the inverse of String.
func ParsePeerID(s string) (PeerID, error) {
	number, directory, found := strings.Cut(s, ".")
	if !found {
		return PeerID{}, fmt.Errorf("%w: got %.80q, want <node id>.<directory uuid>", ErrPeerID, s)
	}
	id, err := strconv.ParseInt(number, 10, 32)
	if err != nil || id < 0 {
		return PeerID{}, fmt.Errorf("%w: %.80q does not begin with a node id", ErrPeerID, s)
	}
	uuid, err := fsm.ParseUUID(directory)
	if err != nil {
		return PeerID{}, fmt.Errorf("%w: %.80q: %w", ErrPeerID, s, err)
	}
	return PeerID{NodeID: int32(id), Directory: uuid}, nil
}

// peerAddr adapts a PeerID to net.Addr, for raft.StreamLayer.
type peerAddr PeerID

func (a peerAddr) Network() string { return "skiff-raft" }
func (a peerAddr) String() string  { return PeerID(a).String() }
