package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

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
		return fmt.Errorf("%s belongs to cluster %s; correct the address, or start the node with an empty directory", name, plan.GetClusterId())
	case plan != nil && !v.isOwnPlan(plan):
		return fmt.Errorf("%s has metadata from before a restore, or from another restore; start it with an empty directory", name)
	case st.GetState() == quorumv1.NodeState_NODE_STATE_FORMATTED:
		return fmt.Errorf("%s has a directory that has left the quorum; start it with an empty directory", name)
	case st.GetNewestLevel() < img.Level():
		return fmt.Errorf("%s runs an older version that cannot read this metadata (skiff.version %d); upgrade it first", name, img.Level())
	}
	return nil
}
