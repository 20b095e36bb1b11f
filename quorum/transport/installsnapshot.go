package transport

import (
	"errors"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// InstallSnapshot sends the snapshot and remembers what the peer acknowledged.
func (n *Network) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if n.acked.hasInstalled(id, args.LastLogIndex) {
		n.stuck()
	}
	counted := &snapshotReader{data: data, size: args.Size}
	n.snapshots.Store(id, counted)
	defer n.snapshots.CompareAndDelete(id, counted)
	err := errors.Join(n.NetworkTransport.InstallSnapshot(id, target, args, resp, counted),
		checkTerm(resp.Term, args.Term))
	if err == nil && resp.Success {
		n.acked.recordSnapshot(id, args)
	}
	return err
}

// snapshotReader counts the bytes that have been read from a snapshot.
type snapshotReader struct {
	data io.Reader
	size int64
	read atomic.Int64
}

// Read implements io.Reader.
func (r *snapshotReader) Read(p []byte) (int, error) {
	n, err := r.data.Read(p)
	r.read.Add(int64(n))
	return n, err
}

// SnapshotProgress returns the bytes sent and the size of the snapshot that a peer is receiving or loading. Both are 0
// if there is none.
func (n *Network) SnapshotProgress(id raft.ServerID) (sent, size int64) {
	value, _ := n.snapshots.Load(id)
	if r, ok := value.(*snapshotReader); ok {
		return r.read.Load(), r.size
	}
	return 0, 0
}

// OnStuck sets a callback for when Raft sends a peer a snapshot that the peer has already installed. It must not block.
// Set it before Raft starts.
//
// This happens when the peer's log has conflicting entries after the snapshot. hashicorp/raft then looks for the
// previous entry of each append in the log only, not in the snapshot. So the peer rejects every append, and the leader
// resends the snapshot forever. A newer snapshot breaks the loop.
func (n *Network) OnStuck(f func()) { n.stuck = f }
