package quorum

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/membership"
	"github.com/skiffmq/skiff/quorum/transport"
)

type votersConfig struct {
	*local
	raft      *raftNode
	machine   *stateMachine
	peers     *peers
	loop      *active.Loop
	transfers *transfers
}

// voters adds, replaces and removes the members of the quorum. It acts only on the active controller. A request records
// a target in the metadata (changeQuorum), and reconcile changes Raft's configuration until it matches.
type voters struct {
	votersConfig
	// wake is set when a target has changed.
	wake signal
	// checks is the latest round of readiness checks. It is never nil, and only reconcile replaces it.
	checks atomic.Pointer[checkRound]
}

func newVoters(c votersConfig) *voters {
	v := &voters{votersConfig: c, wake: make(signal, 1)}
	v.checks.Store(&checkRound{})
	return v
}

// state returns the membership as the leader sees it. It does not block.
func (v *voters) state() membership.State {
	observed, _ := v.observe(v.recentlyHealthy)
	return v.withTargets(observed)
}

// observe returns Raft's committed configuration and its log index. The caller adds the targets from the metadata.
func (v *voters) observe(healthy func(transport.PeerID) bool) (membership.State, uint64) {
	index, servers := v.raft.committed.load()
	s := membership.State{Uncommitted: !slices.Equal(servers, v.raft.servers())}
	for _, server := range servers {
		peer, err := transport.ParsePeerID(string(server.ID))
		if err != nil {
			continue // unreachable: every server id comes from a PeerID
		}
		who := membership.Member{ID: membership.ID(peer), Role: membership.Learner, Leader: peer == v.self}
		if server.Suffrage == raft.Voter {
			who.Role = membership.Voter
		}
		who.Healthy = who.Leader || healthy(peer)
		s.Members = append(s.Members, who)
	}
	return s, index
}

// withTargets completes the result of observe with the targets and the readiness checks.
func (v *voters) withTargets(observed membership.State) membership.State {
	s, checks := observed.WithTargets(v.machine.image.Load()), v.checks.Load()
	for i, who := range s.Members {
		s.Members[i].Ready = checks.ready(who)
	}
	return s
}

// silence returns the time since a peer last responded to this leader. It counts from the start of the term at the
// earliest. A peer outside the configuration has always been silent.
func (v *voters) silence(peer transport.PeerID) time.Duration {
	if !v.raft.committed.has(peer) {
		return never
	}
	_, silence := v.raft.network.Progress(peer, v.raft.CurrentTerm())
	return silence
}

func (v *voters) responds(peer transport.PeerID) bool {
	return v.silence(peer) < 2*v.cfg.timeout()
}

func (v *voters) recentlyHealthy(peer transport.PeerID) bool {
	match, _ := v.raft.network.Progress(peer, v.raft.CurrentTerm())
	return v.responds(peer) && match > 0 && match+healthyLagMax >= v.raft.CommitIndex()
}

// confirmHealth sends a round of heartbeats. The result reports whether a peer has responded to it and has all entries
// that were committed before.
//
// recentlyHealthy still counts a voter that failed half a second ago. Removing another one then would stop a quorum of
// three.
func (v *voters) confirmHealth(ctx context.Context) func(transport.PeerID) bool {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	commit, others := max(v.raft.CommitIndex(), 1), v.raft.otherServers()
	var responded transport.Followers
	confirmed := func(p transport.PeerID) bool { return responded[p.ServerID()] >= commit }
	awaited := func(p transport.PeerID) bool { return !confirmed(p) && v.responds(p) }
	//nolint:errcheck // after a timeout the missing members count as failed
	v.raft.network.AwaitFollowers(ctx, v.raft.CurrentTerm(), func() { v.raft.VerifyLeader() }, func(f transport.Followers) bool {
		responded = f
		return !slices.ContainsFunc(others, awaited)
	})
	return confirmed
}
