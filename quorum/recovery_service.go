package quorum

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// recoveryService implements the RecoveryService, both before and after init.
type recoveryService struct {
	quorumv1.UnimplementedRecoveryServiceServer
	node *Node
}

// recoveryPending explains why a node with a prepared recovery is not ready.
const recoveryPending = "a recovery is prepared and Raft is stopped: repeat `skiff quorum recover` to complete it, or add --abandon to cancel it"

// Inspect describes the node's disk and the brokers that have reported to it.
func (s *recoveryService) Inspect(ctx context.Context, req *quorumv1.InspectRequest) (_ *quorumv1.InspectResponse, err error) {
	n, v := s.node, s.node.view.Load()
	out := &quorumv1.InspectResponse{Status: n.statusProto(), UptimeMs: time.Since(n.opened).Milliseconds()}
	if v.plan != nil {
		if out.Report, err = identity.ReadReport(n.cfg.DataDir, v.plan.ID); err != nil {
			return nil, status.Errorf(codes.Internal, "read the report of the recovery: %v", err)
		}
	}
	if req.GetDisk() && (v.formatted || v.recovering) {
		if out.Disk, err = n.summarizeDisk(ctx); err != nil {
			return nil, status.Errorf(codes.Internal, "read the disk: %v", err)
		}
	}
	out.Brokers = n.positions.newerThan(positionTTL)
	m := n.member.Load()
	for _, p := range out.GetBrokers() {
		// A node that has not detected a rollback may just be behind a broker, so it compares only offsets that it has.
		overlaps := p.GetAgeMs() <= rollbackTTL.Milliseconds() && p.GetApplied().GetNextMetadataOffset() <= out.GetStatus().GetNextMetadataOffset()
		p.Lost = m != nil && (overlaps || out.GetStatus().GetRolledBack() != "") && m.rollback.lacksPosition(ctx, p)
	}
	return out, nil
}

func (n *Node) summarizeDisk(ctx context.Context) (*quorumv1.DiskSummary, error) {
	release, err := n.acquireSave(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	applied := n.Image()
	state, err := raftstore.ReadOwnDisk(n.cfg.DataDir)
	if err != nil {
		return nil, err
	}
	summary, err := state.Summary(n.cfg.DataDir, applied)
	for _, m := range summary.GetMembers() {
		if address := n.book.Public(transport.PeerID{NodeID: m.GetNodeId(), Directory: fsm.UUID(m.GetDirectoryId())}); address != "" {
			m.Addresses = []string{address}
		}
	}
	return summary, err
}

// PrepareRecovery stores the plan of a recovery, and stops Raft if it is running.
func (s *recoveryService) PrepareRecovery(ctx context.Context, req *quorumv1.PrepareRecoveryRequest) (*quorumv1.PrepareRecoveryResponse, error) {
	p, err := identity.PlanFromProto(req.GetPlan())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "plan: %v", err)
	}
	n := s.node
	refused := n.refuseIfServing(ctx)
	if refused == "" {
		err = n.exclusively(ctx, func() (err error) {
			if refused, err = n.identity.PrepareRecovery(p, req.GetReport()); n.identity.Replacing() != nil {
				if err := n.stopMember(); err != nil {
					return err
				}
			}
			return err
		})
	}
	if err != nil {
		return nil, status.Errorf(codes.Internal, "prepare the recovery: %v", err)
	}
	n.logger.Warn("received recovery plan", "plan", p.ID, "lineage", p.LineageID().String(), "refusal", refused)
	return &quorumv1.PrepareRecoveryResponse{Refusal: refused}, nil
}

// refuseIfServing returns a refusal if this node has a leader, unless that leader has detected a rollback. The tool
// checks much more. This prevents mistakes, not attacks: without TLS, the caller can forge the report of a rollback.
func (n *Node) refuseIfServing(ctx context.Context) string {
	m := n.member.Load()
	if m == nil {
		return ""
	}
	leader, ok := m.raft.leader()
	if !ok || m.rollback.reason() != "" {
		return ""
	}
	if leader != m.local.self {
		if found, err := m.peers.find(ctx, leader); err == nil && found.status.GetRolledBack() != "" {
			return ""
		}
	}
	return fmt.Sprintf("node %d needs no recovery: node %d leads its quorum", m.local.self.NodeID, leader.NodeID)
}

// stopMember stops Raft. The node then serves the same calls as before init. It must run inside n.exclusively.
func (n *Node) stopMember() error {
	m := n.member.Load()
	if m == nil {
		return nil
	}
	n.publish()
	m.disconnect()
	n.member.Store(nil)
	if err := m.stop(); err != nil {
		n.fail(exit.Broken("restart the node and repeat `skiff quorum recover`", "stop Raft for a recovery: %w", err))
		return err
	}
	n.awaitPlan()
	return nil
}

// AbandonRecovery removes a prepared plan, and starts Raft again if the node was a member.
func (s *recoveryService) AbandonRecovery(ctx context.Context, req *quorumv1.AbandonRecoveryRequest) (*quorumv1.AbandonRecoveryResponse, error) {
	id, err := fsm.UUIDFromBytes(req.GetPlanId())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "plan id: %v", err)
	}
	n, refused := s.node, ""
	err = n.exclusively(ctx, func() (err error) {
		refused, err = n.identity.Abandon(id.String())
		if err == nil && n.identity.Formatted() && n.member.Load() == nil {
			if err = n.startMember(); err == nil {
				n.drain(n.initServer.Swap(nil))
			}
		}
		if err != nil {
			n.fail(exit.Broken("restart the node", "abandon the recovery: %w", err))
		}
		return err
	})
	if err != nil {
		return nil, status.Errorf(codes.Internal, "abandon the recovery: %v", err)
	}
	n.logger.Info("received request to abandon a recovery", "plan", id.String(), "refusal", refused)
	return &quorumv1.AbandonRecoveryResponse{Refusal: refused}, nil
}
