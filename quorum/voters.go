package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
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

// seed formats an empty node with a join plan, in the same two steps as init. It is idempotent.
//
// The plan gives the node an identity and a configuration, but no data: Raft sends that. A node without a
// configuration would grant its vote to any candidate (docs/internals/design/voters.md#joining).
func (v *voters) seed(ctx context.Context, node peerStatus) error {
	if node.status.GetState() == quorumv1.NodeState_NODE_STATE_FORMATTED && v.isOwnPlan(node.status.GetPlan()) {
		return nil
	}
	if err := v.checkJoinable(node); err != nil {
		return err
	}
	conn, err := v.peers.dialQuorum(node.address)
	if err != nil {
		return err
	}
	defer conn.Close()
	service, plan := quorumv1.NewQuorumServiceClient(conn), v.joinPlan(node)
	if err := joinPlanError(service.Prepare(ctx, &quorumv1.PrepareRequest{Plan: plan})); err != nil {
		return err
	}
	return joinPlanError(service.Commit(ctx, &quorumv1.CommitRequest{PlanId: plan.GetPlanId()}))
}

func joinPlanError(resp interface{ GetRefusal() string }, err error) error {
	switch {
	case err != nil:
		return fmt.Errorf("send the join plan: %s", oneLine(err))
	case resp.GetRefusal() != "":
		return errors.New(resp.GetRefusal())
	}
	return nil
}

// joinPlan returns the plan for a new node. Its voters need not be complete, because the leader's snapshot replaces
// them.
func (v *voters) joinPlan(node peerStatus) *quorumv1.Plan {
	voters := slices.DeleteFunc(v.peers.votersProto(), func(voter *quorumv1.Voter) bool { return voter.GetAddress() == "" })
	directory := node.status.GetDirectoryId()
	return &quorumv1.Plan{
		PlanId: directory, ClusterId: v.plan.ClusterID, Lineage: v.plan.LineageID().Proto(),
		Voters: voters[:min(len(voters), controller.MaxVoters)], Level: v.machine.image.Load().Level(),
		Join: &quorumv1.PlanJoin{NodeId: node.status.GetNodeId(), DirectoryId: directory, Address: v.peers.book.Public(node.peer())},
	}
}

// isOwnPlan reports whether a plan is for this cluster and lineage.
func (v *voters) isOwnPlan(p *quorumv1.Plan) bool {
	return p.GetClusterId() == v.plan.ClusterID && proto.Equal(p.GetLineage(), v.plan.LineageID().Proto())
}

// checkJoinable returns an error unless the node is empty and can read the metadata. Because only an empty directory
// can join, a removed one never returns, and no list of removed directories is needed.
func (v *voters) checkJoinable(node peerStatus) error {
	st, img := node.status, v.machine.image.Load()
	name := fmt.Sprintf("node %d at %s", st.GetNodeId(), node.address)
	switch plan := st.GetPlan(); {
	case plan != nil && plan.GetClusterId() != v.plan.ClusterID:
		return fmt.Errorf("%s belongs to cluster %s; correct the address, or start the node with an empty directory",
			name, plan.GetClusterId())
	case plan != nil && !v.isOwnPlan(plan):
		return fmt.Errorf(
			"%s has metadata from before a restore, or from another restore; start it with an empty directory", name)
	case st.GetState() == quorumv1.NodeState_NODE_STATE_FORMATTED:
		return fmt.Errorf("%s has a directory that has left the quorum; start it with an empty directory", name)
	case st.GetNewestLevel() < img.Level():
		return fmt.Errorf("%s runs an older version that cannot read this metadata (skiff.version %d); upgrade it first",
			name, img.Level())
	}
	return nil
}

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
	logger := v.logger.With("step", step.Action.String(),
		"node", step.Member.NodeID, "directory_id", step.Member.Directory.String())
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
