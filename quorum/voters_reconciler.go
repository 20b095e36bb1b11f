package quorum

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/quorum/membership"
	"github.com/skiffmq/skiff/quorum/transport"
)

const (
	// checkInterval is the time between two rounds of readiness checks.
	checkInterval = time.Second
	// healthyLagMax is how many entries a healthy member may be behind the commit index.
	healthyLagMax = 64
	// confirmTimeout is how long the members have to respond before a step or a removal.
	confirmTimeout = 2 * time.Second
	// stepTimeout limits a configuration change. Raft's own timeout covers only its queue, and its future may never
	// complete (hashicorp/raft#498).
	stepTimeout = 10 * time.Second
)

// reconciler changes Raft's configuration until it matches the targets in the metadata. It acts only on the active
// controller. It derives each step from the current state, so an error or a failover needs no cleanup (ADR 0059).
type reconciler struct {
	m *member
	// wake is set when a target has changed.
	wake signal
	// checks is the latest round of readiness checks. It is never nil, and only run replaces it.
	checks atomic.Pointer[checkRound]
}

func newReconciler(m *member) *reconciler {
	r := &reconciler{m: m, wake: make(signal, 1)}
	r.checks.Store(&checkRound{})
	return r
}

// run reconciles until the member stops.
func (r *reconciler) run() {
	for {
		select {
		case <-time.After(checkInterval):
		case <-r.wake:
		case <-r.m.ctx.Done():
			return
		}
		r.m.layer.KeepProblemsOf(r.m.otherServers())
		if !r.m.loop.Active() || r.state().Done() {
			r.checks.Store(&checkRound{})
			continue
		}
		r.checks.Store(r.m.checkMembers(r.state(), r.checks.Load()))
		for progress := true; progress; {
			progress = r.maybeStep()
		}
	}
}

// maybeStep carries out the next step, and reports whether the configuration has changed.
func (r *reconciler) maybeStep() bool {
	if membership.Next(r.state()).Action == membership.Wait {
		return false
	}
	observed, index := r.observe(r.confirmHealth(r.m.ctx))
	step := membership.Next(r.withTargets(observed))
	if step.Action == membership.Wait || !r.m.loop.Active() || r.m.ctx.Err() != nil {
		return false
	}
	logger := r.m.logger.With("step", step.Action.String(), "node", step.Member.NodeID, "directory_id", step.Member.Directory.String())
	if err := r.execute(step, index); err != nil {
		logger.Warn("membership step failed; it will be retried", "error", err)
		return false
	}
	logger.Info("membership step done", "voters", len(r.m.voters()))
	if step.Action == membership.Remove {
		r.m.adviseDenial(step.Member.NodeID)
	}
	return step.Action != membership.Transfer
}

// execute runs a step that was decided on the configuration at index. Raft rejects it if the configuration has changed
// since then.
func (r *reconciler) execute(step membership.Step, index uint64) error {
	peer := transport.PeerID(step.Member)
	ctx, cancel := context.WithTimeout(r.m.ctx, stepTimeout)
	defer cancel()
	var future raft.Future
	switch step.Action {
	case membership.Wait:
		return nil
	case membership.Transfer:
		return r.m.transfer(&peer)
	case membership.AddLearner:
		future = r.m.raft.AddNonvoter(peer.ServerID(), peer.ServerAddress(), index, stepTimeout/2)
	case membership.Promote:
		future = r.m.raft.AddVoter(peer.ServerID(), peer.ServerAddress(), index, stepTimeout/2)
	case membership.Remove:
		future = r.m.raft.RemoveServer(peer.ServerID(), index, stepTimeout/2)
	}
	return awaitFuture(ctx, future)
}

// state returns the membership as the leader sees it. It does not block.
func (r *reconciler) state() membership.State {
	observed, _ := r.observe(r.recentlyHealthy)
	return r.withTargets(observed)
}

// observe returns Raft's committed configuration and its log index. The caller adds the targets from the metadata.
func (r *reconciler) observe(healthy func(transport.PeerID) bool) (membership.State, uint64) {
	index, servers := r.m.committed.load()
	s := membership.State{Uncommitted: !slices.Equal(servers, r.m.servers())}
	for _, server := range servers {
		peer, err := transport.ParsePeerID(string(server.ID))
		if err != nil {
			continue // unreachable: every server id comes from a PeerID
		}
		m := membership.Member{ID: membership.ID(peer), Role: membership.Learner, Leader: peer == r.m.self}
		if server.Suffrage == raft.Voter {
			m.Role = membership.Voter
		}
		m.Healthy = m.Leader || healthy(peer)
		s.Members = append(s.Members, m)
	}
	return s, index
}

// withTargets completes the result of observe with the targets and the readiness checks.
func (r *reconciler) withTargets(observed membership.State) membership.State {
	s, checks := observed.WithTargets(r.m.machine.image.Load()), r.checks.Load()
	for i, m := range s.Members {
		s.Members[i].Ready = checks.ready(m)
	}
	return s
}

// silence returns the time since a peer last responded to this leader. It counts from the start of the term at the
// earliest. A peer outside the configuration has always been silent.
func (r *reconciler) silence(peer transport.PeerID) time.Duration {
	if !r.m.committed.has(peer) {
		return never
	}
	_, silence := r.m.network.Progress(peer, r.m.raft.CurrentTerm())
	return silence
}

func (r *reconciler) responds(peer transport.PeerID) bool {
	return r.silence(peer) < 2*r.m.cfg.timeout()
}

func (r *reconciler) recentlyHealthy(peer transport.PeerID) bool {
	match, _ := r.m.network.Progress(peer, r.m.raft.CurrentTerm())
	return r.responds(peer) && match > 0 && match+healthyLagMax >= r.m.raft.CommitIndex()
}

// confirmHealth sends a round of heartbeats. The result reports whether a peer has responded to it and has all entries
// that were committed before.
//
// recentlyHealthy still counts a voter that failed half a second ago. Removing another one then would stop a quorum of
// three.
func (r *reconciler) confirmHealth(ctx context.Context) func(transport.PeerID) bool {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	commit, others := max(r.m.raft.CommitIndex(), 1), r.m.otherServers()
	var responded transport.Followers
	confirmed := func(p transport.PeerID) bool { return responded[p.ServerID()] >= commit }
	awaited := func(p transport.PeerID) bool { return !confirmed(p) && r.responds(p) }
	//nolint:errcheck // after a timeout the missing members count as failed
	r.m.network.AwaitFollowers(ctx, r.m.raft.CurrentTerm(), func() { r.m.raft.VerifyLeader() }, func(f transport.Followers) bool {
		responded = f
		return !slices.ContainsFunc(others, awaited)
	})
	return confirmed
}
