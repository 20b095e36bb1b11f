package transport

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Followers holds the followers that have accepted a recent request; see AwaitFollowers. Each value is Raft's match
// index, or 0 if the last append to that follower failed.
type Followers map[raft.ServerID]uint64

// progress tracks the responses to this node's AppendEntries requests. hashicorp/raft does not export that state.
//
// Requests are numbered when they are sent, because the time of a response proves nothing: a response can wait in a
// socket buffer while this process is paused and another leader is elected.
type progress struct {
	// mu guards the following.
	mu sync.Mutex
	// sent is the number of the newest request.
	sent uint64
	// followers has at most one element for each current or former member.
	followers map[raft.ServerID]followerProgress
	// changed is closed by the next response. It is nil while there are no waiters.
	changed chan struct{}
}

// followerProgress is the state of one follower in one term.
type followerProgress struct {
	term uint64
	// responded is the number of the newest request that the follower accepted or rejected.
	responded uint64
	// accepted is the number of the newest request that the follower accepted.
	accepted uint64
	// acceptedSent is the time at which that request was sent.
	acceptedSent time.Time
	// match is described at Followers.
	match uint64
	// silentSince is the time of the last response, or else of the first failure in this term.
	silentSince time.Time
}

// next returns a number that is higher than the number of every request sent so far.
func (p *progress) next() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sent++
	return p.sent
}

// record stores the result of the request with the given number.
func (p *progress) record(id raft.ServerID, number uint64, sent time.Time, req *raft.AppendEntriesRequest, responded, accepted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.followers[id]
	if req.Term < f.term {
		return
	}
	if req.Term > f.term {
		f = followerProgress{term: req.Term}
	}
	if responded || f.silentSince.IsZero() {
		f.silentSince = time.Now()
	}
	if responded {
		f.responded = max(f.responded, number)
	}
	if accepted && number > f.accepted {
		f.accepted, f.acceptedSent = number, sent
	}
	switch {
	case isHeartbeat(req):
	case accepted:
		f.match = req.PrevLogEntry + uint64(len(req.Entries))
	default:
		f.match = 0
	}
	if p.followers == nil {
		p.followers = map[raft.ServerID]followerProgress{}
	}
	p.followers[id] = f
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// since returns the followers that have accepted a request numbered above mark in this term. The returned channel is
// closed when the result may have changed.
func (p *progress) since(term, mark uint64) (Followers, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	found := Followers{}
	for id, f := range p.followers {
		if f.term == term && f.accepted > mark {
			found[id] = f.match
		}
	}
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return found, p.changed
}

// respondedSince reports whether the follower has responded to a request with a number above mark.
func (p *progress) respondedSince(id raft.ServerID, mark uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.followers[id].responded > mark
}

// isHeartbeat reports whether req comes from Raft's heartbeat goroutine, which sets only the term and the leader.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
}

// AwaitFollowers calls sendHeartbeats and waits until the callback enough returns true or ctx is done. The callback
// receives the followers that have accepted a request in this term. Requests sent before this call do not count.
func (n *Network) AwaitFollowers(ctx context.Context, term uint64, sendHeartbeats func(), enough func(Followers) bool) error {
	mark := n.progress.next()
	sendHeartbeats()
	for {
		followers, changed := n.progress.since(term, mark)
		if enough(followers) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Progress returns a follower's match index (see Followers) and the time since its last response. Both are 0 until a
// request of this term has completed.
func (n *Network) Progress(peer PeerID, term uint64) (match uint64, silence time.Duration) {
	n.progress.mu.Lock()
	defer n.progress.mu.Unlock()
	f, ok := n.progress.followers[peer.ServerID()]
	if !ok || f.term != term {
		return 0, 0
	}
	return f.match, time.Since(f.silentSince)
}

// LastAccepted returns the time at which this node sent the newest request that the follower accepted in term, or zero.
func (n *Network) LastAccepted(id raft.ServerID, term uint64) time.Time {
	n.progress.mu.Lock()
	defer n.progress.mu.Unlock()
	if f := n.progress.followers[id]; f.term == term {
		return f.acceptedSent
	}
	return time.Time{}
}
