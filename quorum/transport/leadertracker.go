package transport

import (
	"bytes"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Heard is a leader and the term in which it spoke to this node last.
type Heard struct {
	// Leader that sent entries, heartbeats or a snapshot; zero if none ever did.
	Leader PeerID
	// Term in which it leads.
	Term uint64
}

// leaderTracker remembers who led last. Any goroutine writes and reads it.
type leaderTracker struct {
	last atomic.Pointer[heardLeader]
	// changes says that another leader spoke, or the same one in another term; capacity 1.
	changes chan struct{}
}

// heardLeader keeps the leader's name as it came, so that a heartbeat costs one comparison.
type heardLeader struct {
	Heard
	name []byte
}

// observe takes note of a request that only a leader sends.
func (e *leaderTracker) observe(command any) {
	switch cmd := command.(type) {
	case *raft.AppendEntriesRequest:
		e.record(cmd.Term, cmd.ID)
	case *raft.InstallSnapshotRequest:
		e.record(cmd.Term, cmd.ID)
	}
}

func (e *leaderTracker) record(term uint64, name []byte) {
	for {
		last := e.last.Load()
		if last != nil && (term < last.Term || term == last.Term && bytes.Equal(name, last.name)) {
			return
		}
		leader, err := ParsePeerID(string(name))
		if err != nil {
			return // Raft judges the request; a name that names nobody is no leader
		}
		if e.last.CompareAndSwap(last, &heardLeader{Heard: Heard{Leader: leader, Term: term}, name: bytes.Clone(name)}) {
			select {
			case e.changes <- struct{}{}:
			default:
			}
			return
		}
	}
}

func (e *leaderTracker) heard() Heard {
	if last := e.last.Load(); last != nil {
		return last.Heard
	}
	return Heard{}
}
