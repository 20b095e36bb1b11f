package transport

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// InstallSnapshot sends the snapshot and remembers what the peer acknowledged.
func (n *Network) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if n.acked.hasInstalled(id, args.LastLogIndex) {
		n.stuck()
	}
	err := errors.Join(n.NetworkTransport.InstallSnapshot(id, target, args, resp, data), checkTerm(resp.Term, args.Term))
	if err == nil && resp.Success {
		n.acked.recordSnapshot(id, args)
	}
	return err
}

// OnStuck sets a callback for when Raft sends a peer a snapshot that the peer has already installed. It must not block.
// Set it before Raft starts.
//
// This happens when the peer's log has conflicting entries after the snapshot. hashicorp/raft then looks for the
// previous entry of each append in the log only, not in the snapshot. So the peer rejects every append, and the leader
// resends the snapshot forever. A newer snapshot breaks the loop.
func (n *Network) OnStuck(f func()) { n.stuck = f }
