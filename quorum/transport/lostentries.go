package transport

import (
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
)

// Acknowledged holds the highest committed index that each peer has acknowledged to this node. A peer whose log is now
// shorter has lost data, for example because its disk was restored from a backup. Its vote could elect a leader that
// lacks committed entries, so the handshake rejects it. The state is in memory only.
type Acknowledged struct {
	mu    sync.Mutex
	index map[PeerID]uint64 // guarded by mu
	// snapshot is the index of the last snapshot that each peer has installed. Guarded by mu.
	snapshot map[PeerID]uint64
}

// NewAcknowledged returns an empty Acknowledged.
func NewAcknowledged() *Acknowledged {
	return &Acknowledged{index: make(map[PeerID]uint64), snapshot: make(map[PeerID]uint64)}
}

// Record records that the peer had the log up to index while the commit index was commit. Uncommitted entries do not
// count, because a later leader may truncate them.
func (a *Acknowledged) Record(peer PeerID, index, commit uint64) {
	held := min(index, commit)
	a.mu.Lock()
	defer a.mu.Unlock()
	if held > a.index[peer] {
		a.index[peer] = held
	}
}

// Of returns the highest committed index that the peer has acknowledged, or 0.
func (a *Acknowledged) Of(peer PeerID) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.index[peer]
}

// lostEntries returns an error message if a log that ends at last lacks acknowledged entries, and "" otherwise.
func lostEntries(peer PeerID, last, acked uint64) string {
	if last >= acked {
		return ""
	}
	return fmt.Sprintf("the log of %s ends at index %d, but it acknowledged committed entries up to %d; its disk lost them. "+
		"%s", peer, last, acked, LostDisk(peer.NodeID))
}

// recordAppend records a successful AppendEntries, which acknowledges the whole log up to its last entry.
func (a *Acknowledged) recordAppend(id raft.ServerID, args *raft.AppendEntriesRequest) {
	peer, err := ParsePeerID(string(id))
	if err != nil {
		return // unreachable: Dial fails for such an id
	}
	a.Record(peer, args.PrevLogEntry+uint64(len(args.Entries)), args.LeaderCommitIndex)
}

// recordSnapshot records an installed snapshot. All entries in a snapshot are committed.
func (a *Acknowledged) recordSnapshot(id raft.ServerID, args *raft.InstallSnapshotRequest) {
	peer, err := ParsePeerID(string(id))
	if err != nil {
		return // see recordAppend
	}
	a.Record(peer, args.LastLogIndex, args.LastLogIndex)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.snapshot[peer] = args.LastLogIndex
}

// hasInstalled reports whether the last snapshot that the peer has installed is the one at index.
func (a *Acknowledged) hasInstalled(id raft.ServerID, index uint64) bool {
	peer, err := ParsePeerID(string(id))
	if err != nil {
		return false // see recordAppend
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.snapshot[peer] == index
}
