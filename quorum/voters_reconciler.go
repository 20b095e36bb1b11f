package quorum

import (
	"context"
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

// reconcile runs the reconciler until the member stops. It derives each step from the current state, so an error or a
// failover needs no cleanup.
func (v *voters) reconcile() {
	for {
		select {
		case <-time.After(checkInterval):
		case <-v.wake:
		case <-v.ctx.Done():
			return
		}
		v.raft.layer.KeepProblemsOf(v.raft.otherServers())
		if !v.loop.Active() || v.state().Done() {
			v.checks.Store(&checkRound{})
			continue
		}
		v.checks.Store(v.checkMembers(v.state(), v.checks.Load()))
		for progress := true; progress; {
			progress = v.maybeStep()
		}
	}
}

// maybeStep carries out the next step, and reports whether the configuration has changed.
func (v *voters) maybeStep() bool {
	if membership.Next(v.state()).Action == membership.Wait {
		return false
	}
	observed, index := v.observe(v.confirmHealth(v.ctx))
	step := membership.Next(v.withTargets(observed))
	if step.Action == membership.Wait || !v.loop.Active() || v.ctx.Err() != nil {
		return false
	}
	logger := v.logger.With("step", step.Action.String(), "node", step.Member.NodeID, "directory_id", step.Member.Directory.String())
	if err := v.execute(step, index); err != nil {
		logger.Warn("membership step failed; it will be retried", "error", err)
		return false
	}
	logger.Info("membership step done", "voters", len(v.raft.voters()))
	if step.Action == membership.Remove {
		v.adviseDenial(step.Member.NodeID)
	}
	return step.Action != membership.Transfer
}

// execute runs a step that was decided on the configuration at index. Raft rejects it if the configuration has changed
// since then.
func (v *voters) execute(step membership.Step, index uint64) error {
	peer := transport.PeerID(step.Member)
	ctx, cancel := context.WithTimeout(v.ctx, stepTimeout)
	defer cancel()
	var future raft.Future
	switch step.Action {
	case membership.Wait:
		return nil
	case membership.Transfer:
		return v.transfers.transfer(&peer)
	case membership.AddLearner:
		future = v.raft.AddNonvoter(peer.ServerID(), peer.ServerAddress(), index, stepTimeout/2)
	case membership.Promote:
		future = v.raft.AddVoter(peer.ServerID(), peer.ServerAddress(), index, stepTimeout/2)
	case membership.Remove:
		future = v.raft.RemoveServer(peer.ServerID(), index, stepTimeout/2)
	}
	return awaitFuture(ctx, future)
}
