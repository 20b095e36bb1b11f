package transport

import (
	"bytes"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Heard identifies the newest leader from which this node has received a request.
type Heard struct {
	// Leader is zero before the first request.
	Leader PeerID
	// Term is that leader's term.
	Term uint64
}

// leaderTracker remembers the newest leader, which Raft forgets as soon as an election starts. It is safe for
// concurrent use.
type leaderTracker struct {
	last atomic.Pointer[heardLeader]
	// changes signals a new leader or term. It has capacity 1.
	changes chan struct{}
}

// heardLeader also keeps the unparsed id, so that a heartbeat needs only a comparison.
type heardLeader struct {
	Heard
	name []byte
}

// observe records the sender if command is a request that only leaders send.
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
			return // an invalid id cannot be a leader; Raft handles the request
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
