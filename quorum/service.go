package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/rpc"
	"github.com/skiffmq/skiff/quorum/transport"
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
		var refused *exit.Error
		if errors.As(err, &refused) {
			stop = refused
		}
		n.fail(stop)
	}
	return refusal, err
}

// TransferLeadership hands the active controller's role to another voter.
func (s *service) TransferLeadership(ctx context.Context, req *quorumv1.TransferLeadershipRequest) (*quorumv1.TransferLeadershipResponse, error) {
	m, err := s.leading()
	if err != nil {
		return nil, err
	}
	target, err := m.transferTarget(ctx, req.GetNodeId())
	if err != nil {
		return nil, err
	}
	if err := m.transfer(target); err != nil {
		return nil, status.Errorf(codes.Unavailable, "leadership was not transferred: %v", err)
	}
	return &quorumv1.TransferLeadershipResponse{LeaderId: m.awaitLeader(ctx)}, nil
}

// CheckTransfer is the dry run of TransferLeadership.
func (s *service) CheckTransfer(ctx context.Context, req *quorumv1.CheckTransferRequest) (*quorumv1.CheckTransferResponse, error) {
	m, err := s.leading()
	if err != nil {
		return nil, err
	}
	target, err := m.transferTarget(ctx, req.GetNodeId())
	if err != nil {
		return nil, err
	}
	to, err := m.checkTransfer(target)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "leadership cannot be transferred: %v", err)
	}
	return &quorumv1.CheckTransferResponse{NodeId: to.NodeID}, nil
}

// awaitLeader waits briefly for another node to become the leader. It returns that node's id, or -1 on a timeout.
func (m *member) awaitLeader(ctx context.Context) int32 {
	const step, patience = 10 * time.Millisecond, 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		if leader, ok := m.leader(); ok && leader != m.self {
			return leader.NodeID
		}
		select {
		case <-time.After(step):
		case <-ctx.Done():
			return m.statusLeader()
		}
	}
}

// leading returns the member, or NOT_CONTROLLER if it is not the Raft leader.
func (s *service) leading() (*member, error) {
	m := s.node.member.Load()
	if m == nil {
		return nil, answerUnformatted(nil, nil)
	}
	if leader, ok := m.leader(); !ok || leader != m.self {
		return nil, rpc.Refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER,
			fmt.Sprintf("node %d is not the quorum leader", m.self.NodeID), m.leaderAddress())
	}
	return m, nil
}

// transferTarget returns the voter with the given id, or nil if the id is negative and this node should choose. It
// rejects a voter that would give leadership away again at once.
func (m *member) transferTarget(ctx context.Context, nodeID int32) (*transport.PeerID, error) {
	if nodeID < 0 {
		return nil, nil
	}
	if nodeID == m.self.NodeID {
		return nil, status.Errorf(codes.InvalidArgument, "node %d is already the leader", nodeID)
	}
	voters := m.voters()
	slices.Reverse(voters) // during a replacement, prefer the new directory
	i := slices.IndexFunc(voters, func(p transport.PeerID) bool { return p.NodeID == nodeID })
	if i < 0 {
		return nil, status.Errorf(codes.NotFound, "node %d is not a voter of this quorum", nodeID)
	}
	if err := m.checkNotFrozen(ctx, voters[i]); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	return &voters[i], nil
}

func (m *member) refusalOf(err error) error {
	var refused *controller.Refusal
	if errors.As(err, &refused) {
		return rpc.Refusal(codes.Unavailable, refused.Code, refused.Message, m.leaderAddress())
	}
	return status.FromContextError(err).Err()
}

func callerOf(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}
