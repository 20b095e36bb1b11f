package quorum

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/rpc"
)

// service implements the QuorumService, both before and after init.
type service struct {
	quorumv1.UnimplementedQuorumServiceServer
	node *Node
}

// Status returns the node's identity and its view of the quorum.
func (s *service) Status(_ context.Context, req *quorumv1.StatusRequest) (*quorumv1.StatusResponse, error) {
	out := s.node.statusProto()
	if m := s.node.member.Load(); m != nil && req.GetObservers() && out.GetActive() {
		out.Observers = m.observers.List(m.machine.image.Load())
	}
	return out, nil
}

// Prepare stores the plan of an init or restore.
func (s *service) Prepare(ctx context.Context, req *quorumv1.PrepareRequest) (*quorumv1.PrepareResponse, error) {
	p, err := identity.PlanFromProto(req.GetPlan())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "plan: %v", err)
	}
	var refused string
	err = s.node.exclusively(ctx, func() (err error) {
		refused, err = s.node.identity.Prepare(p)
		return err
	})
	if err != nil {
		return nil, status.Errorf(codes.Internal, "write the plan: %v", err)
	}
	s.node.logger.Info("received init or restore plan", "plan", p.ID, "cluster_id", p.ClusterID, "refusal", refused)
	return &quorumv1.PrepareResponse{Status: s.node.statusProto(), Refusal: refused}, nil
}

// Commit formats the directory with the prepared plan and starts Raft, without a restart.
func (s *service) Commit(ctx context.Context, req *quorumv1.CommitRequest) (*quorumv1.CommitResponse, error) {
	id, err := fsm.UUIDFromBytes(req.GetPlanId())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "plan id: %v", err)
	}
	var refused string
	err = s.node.exclusively(ctx, func() (err error) {
		refused, err = s.node.commit(id.String())
		return err
	})
	if err != nil {
		return nil, status.Errorf(codes.Internal, "commit the plan: %v", err)
	}
	return &quorumv1.CommitResponse{Status: s.node.statusProto(), Refusal: refused}, nil
}

// commit formats the directory and starts the member. The caller holds change. An error stops the process, and the next
// start completes the commit.
func (n *Node) commit(planID string) (refusal string, err error) {
	refusal, err = n.identity.Commit(planID)
	if err == nil && refusal == "" && n.member.Load() == nil {
		if err = n.startMember(); err == nil {
			n.drain(n.initServer.Swap(nil))
			return "", nil
		}
	}
	if err != nil {
		stop := exit.Broken("", "init failed; restart the node to resume it: %w", err)
		if refused, ok := errors.AsType[*exit.Error](err); ok {
			stop = refused
		}
		n.fail(stop)
	}
	return refusal, err
}

// leading returns the member, or NOT_CONTROLLER if it is not the Raft leader.
func (s *service) leading() (*member, error) {
	m := s.node.member.Load()
	if m == nil {
		return nil, answerUnformatted(nil, nil)
	}
	if leader, ok := m.raft.leader(); !ok || leader != m.local.self {
		return nil, rpc.Refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER,
			fmt.Sprintf("node %d is not the quorum leader", m.local.self.NodeID), m.peers.leaderAddress())
	}
	return m, nil
}

func callerOf(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}
