package quorum

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/quorum/transport"
)

// leader returns the Raft leader, if one is known.
func (r *raftNode) leader() (transport.PeerID, bool) {
	_, id := r.LeaderWithID()
	peer, err := transport.ParsePeerID(string(id))
	return peer, err == nil
}

// leaderID returns the Raft leader's node id, or -1 if it is unknown.
func (r *raftNode) leaderID() int32 {
	if leader, ok := r.leader(); ok {
		return leader.NodeID
	}
	return -1
}

// leadsIn reports whether the local Raft state is that of the leader of term.
func (r *raftNode) leadsIn(term uint64) bool {
	return r.State() == raft.Leader && r.CurrentTerm() == term
}

// leaderContactAge returns the time since the leader's last message. It is 0 on the leader and negative if there was no
// message.
func (r *raftNode) leaderContactAge() time.Duration {
	if r.State() == raft.Leader {
		return 0
	}
	last := r.LastContact()
	if last.IsZero() {
		return -1
	}
	return time.Since(last)
}

// hasWorkingLeader reports whether the quorum had a leader a moment ago. Raft's state is not enough, because it is
// stale after a pause of the process.
func (r *raftNode) hasWorkingLeader() bool {
	last := r.LastContact()
	if r.State() == raft.Leader {
		last = r.leaderVerified()
	}
	_, known := r.leader()
	return known && time.Since(last) < leaderSilenceMax*r.cfg.timeout()
}

// verifyLeader returns nil if a majority of the voters was still in term at some moment after the call. This node must
// have been the leader of term. See [active.Config.VerifyLeader].
func (r *raftNode) verifyLeader(ctx context.Context, term uint64) error {
	if !r.leadsIn(term) {
		return raft.ErrNotLeader
	}
	voters := r.voters()
	return r.awaitFollowers(ctx, term, func(followers transport.Followers) bool {
		votes := 0
		for _, p := range voters {
			if _, ok := followers[p.ServerID()]; ok || p == r.self {
				votes++
			}
		}
		return votes > len(voters)/2
	})
}

// leaderVerified returns the latest time at which no later leader can have existed, or zero. A majority of the voters
// has accepted requests of this term that were sent at that time or later.
func (r *raftNode) leaderVerified() time.Time {
	now, term := time.Now(), r.CurrentTerm()
	voters := r.voters()
	if !r.leadsIn(term) || len(voters) == 0 {
		return time.Time{}
	}
	sent := make([]time.Time, len(voters))
	for i, p := range voters {
		if sent[i] = now; p != r.self {
			sent[i] = r.network.LastAccepted(p.ServerID(), term)
		}
	}
	slices.SortFunc(sent, time.Time.Compare)
	return sent[(len(sent)-1)/2]
}

// awaitFollowers sends a round of heartbeats and waits for enough responses, at most for one election timeout.
func (r *raftNode) awaitFollowers(ctx context.Context, term uint64, enough func(transport.Followers) bool) error {
	ctx, cancel := context.WithTimeout(ctx, r.ReloadableConfig().ElectionTimeout)
	defer cancel()
	// VerifyLeader only triggers the heartbeats. Its result also counts responses to heartbeats sent before the call.
	return r.network.AwaitFollowers(ctx, term, func() { r.VerifyLeader() }, enough)
}

// replicatesTo implements [transport.Replicating].
func (r *raftNode) replicatesTo(id raft.ServerID, term uint64) bool {
	return r.leadsIn(term) && slices.ContainsFunc(r.servers(), func(s raft.Server) bool { return s.ID == id })
}
