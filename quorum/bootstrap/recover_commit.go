package bootstrap

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// holds reports whether a node has the plan in the given state.
func holds(s *quorumv1.StatusResponse, plan *quorumv1.Plan, state quorumv1.NodeState) bool {
	return s.GetState() == state && bytes.Equal(s.GetPlan().GetPlanId(), plan.GetPlanId())
}

// votersHolding returns the voters that had the plan in the given state when the command started.
func (f *flow) votersHolding(plan *quorumv1.Plan, state quorumv1.NodeState) []Voter {
	return slices.DeleteFunc(slices.Clone(f.voters), func(v Voter) bool { return !holds(f.status[v.NodeID], plan, state) })
}

// resume completes a recovery that a voter has committed. It returns false if there is none. It also returns false if
// the recovered quorum has changed since, because that quorum may need a new recovery.
func (f *recoverFlow) resume(ctx context.Context) (bool, error) {
	for _, v := range f.voters {
		plan := f.status[v.NodeID].GetPlan()
		pending := f.votersHolding(plan, quorumv1.NodeState_NODE_STATE_PREPARED)
		if !f.formatted(v) || len(pending) == 0 && !f.isWholeQuorum(plan) {
			continue
		}
		node, err := f.nodes.inspect(ctx, v.Address, false)
		if err != nil {
			return false, inspectFailed(v.Address, err)
		}
		if len(node.GetReport()) == 0 {
			continue // an init or a restore
		}
		if err := json.Unmarshal(node.GetReport(), &f.report); err != nil || f.report == nil {
			return false, errors.Join(fmt.Errorf("the recovery report on node %d is invalid", v.NodeID), err)
		}
		f.plan, f.result.Resumed, f.result.AlreadyInitialised = plan, true, len(pending) == 0
		if err := f.describe(); err != nil {
			return true, err
		}
		if err := f.refuseIfOldQuorumReturned(ctx, v, pending); err != nil || f.DryRun {
			return true, err
		}
		return true, f.commitOn(ctx, pending)
	}
	return false, nil
}

// refuseIfOldQuorumReturned refuses to resume f.plan if that would start a second quorum. The old nodes may have
// returned since the interruption, and a minority of the new voters does not stop them.
func (f *recoverFlow) refuseIfOldQuorumReturned(ctx context.Context, committed Voter, pending []Voter) error {
	if voters := len(f.plan.GetVoters()); voters-len(pending) > voters/2 {
		return nil // the new quorum may be running already
	}
	nodes, err := f.running(ctx, f.plan.GetClusterId())
	if err := cmp.Or(err, recovery.CheckResume(nodes, nil)); err != nil {
		return err
	}
	first, err := f.nodes.download(ctx, committed.Address, &quorumv1.DownloadCopyRequest{
		Source: &quorumv1.DownloadCopyRequest_NextMetadataOffset{NextMetadataOffset: f.plan.GetSnapshot().GetNextMetadataOffset()},
	})
	if err != nil {
		return fmt.Errorf("read the brokers' addresses from node %d: %w", committed.NodeID, err)
	}
	sighting, err := f.askBrokers(ctx, first, f.AskBroker)
	return cmp.Or(err, recovery.CheckResume(nodes, sighting))
}

// isWholeQuorum reports whether all requested voters have committed the plan, and no other node votes with them.
func (f *recoverFlow) isWholeQuorum(plan *quorumv1.Plan) bool {
	for _, v := range f.voters {
		s := f.status[v.NodeID]
		if !holds(s, plan, quorumv1.NodeState_NODE_STATE_FORMATTED) || !f.seesWantedVoters(v) || s.GetRolledBack() != "" {
			return false
		}
	}
	return true
}

// prepareRecovery stores the plan and the report on every voter. A leader that has detected a rollback comes last,
// because its followers accept the plan only while it still reports the rollback.
func (f *recoverFlow) prepareRecovery(ctx context.Context, report []byte) error {
	voters := slices.Clone(f.voters)
	if i := slices.IndexFunc(voters, func(v Voter) bool { return v.NodeID == f.rolledBackLeader }); f.rolledBack && i >= 0 {
		voters = append(slices.Delete(voters, i, i+1), f.voters[i])
	}
	for i, v := range voters {
		f.advance("preparing", i, len(voters))
		f.opts.Progress(fmt.Sprintf("preparing node %d at %s", v.NodeID, v.Address))
		refusal, err := f.prepareVoter(ctx, v, &quorumv1.PrepareRecoveryRequest{Plan: f.plan, Report: report})
		if err != nil {
			return fmt.Errorf("prepare node %d at %s: %w", v.NodeID, v.Address, err)
		}
		if refusal != "" {
			return exit.Refused("nothing was changed; run `skiff doctor`", "node %d at %s rejected the recovery: %s",
				v.NodeID, v.Address, refusal)
		}
	}
	f.advance("preparing", len(voters), len(voters))
	return nil
}

// prepareVoter retries a broken connection, because a survivor closes all its connections when it stops Raft.
func (f *recoverFlow) prepareVoter(ctx context.Context, v Voter, req *quorumv1.PrepareRecoveryRequest) (refusal string, err error) {
	node, err := f.nodes.recoveryClient(v.Address)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, f.stepTimeout())
	defer cancel()
	for {
		resp, err := node.PrepareRecovery(ctx, req, grpc.WaitForReady(true))
		if status.Code(err) != codes.Unavailable || !sleep.For(ctx, pollInterval) {
			return resp.GetRefusal(), err
		}
	}
}

// commitRecovery commits the plan. The first voter is the commit point: a concurrent Recover or Abandon also starts
// there, so only one of them can succeed.
func (f *recoverFlow) commitRecovery(ctx context.Context) error {
	if err := f.commitOn(ctx, f.voters[:1]); err != nil {
		return err
	}
	return f.commitOn(ctx, f.voters[1:])
}

// Abandon removes a recovery that is prepared on the voters, so that survivors run their old quorum again. It returns
// the ids of the nodes that had one. It returns a refusal if the recovery may be committed on any node. With
// dryRun it changes nothing.
func Abandon(ctx context.Context, voters []Voter, dryRun bool, opts Options) (ids []int32, err error) {
	if err := CheckVoters(voters); err != nil {
		return nil, err
	}
	f := newFlow(voters, opts)
	defer f.close()
	if err := f.fetchStatuses(ctx); err != nil {
		return nil, err
	}
	for _, v := range f.voters {
		plan := f.status[v.NodeID].GetPlan()
		if f.formatted(v) || plan.GetSnapshot() == nil {
			continue
		}
		if err = f.checkUncommitted(ctx, plan, true); err == nil && !dryRun {
			err = f.abandonOn(ctx, v, plan)
		}
		if err != nil {
			return ids, err
		}
		ids = append(ids, v.NodeID)
	}
	return ids, nil
}

// abandonAll removes this run's plan from every voter.
func (f *flow) abandonAll(ctx context.Context) (err error) {
	for _, v := range f.voters {
		err = errors.Join(err, f.abandonOn(ctx, v, f.plan))
	}
	return err
}

func (f *flow) abandonOn(ctx context.Context, v Voter, plan *quorumv1.Plan) error {
	node, err := f.nodes.recoveryClient(v.Address)
	if err != nil {
		return err
	}
	resp, err := node.AbandonRecovery(ctx, &quorumv1.AbandonRecoveryRequest{PlanId: plan.GetPlanId()})
	if err != nil {
		return fmt.Errorf("abandon the recovery on node %d at %s: %w", v.NodeID, v.Address, err)
	}
	if resp.GetRefusal() != "" {
		return exit.Refused("complete the recovery: repeat the command without --abandon", "%s", resp.GetRefusal())
	}
	return nil
}
