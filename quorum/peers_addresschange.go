package quorum

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/rpc"
	"github.com/skiffmq/skiff/quorum/transport"
)

// registry checks the addresses that other nodes register or announce. The sender is their registrar.
type registry struct {
	*local
	raft    *raftNode
	machine *stateMachine
	peers   *peers
	loop    *active.Loop
}

// RegisterController verifies a quorum node's address and records it. A follower returns NOT_CONTROLLER but remembers
// the address, which it may need to elect a leader.
//
// If nothing changes, the response needs no proof of leadership, because the existing registration is committed.
func (s *service) RegisterController(ctx context.Context, req *quorumv1.RegisterControllerRequest) (*quorumv1.RegisterControllerResponse, error) {
	m := s.node.member.Load()
	if m == nil {
		return nil, answerUnformatted(nil, nil)
	}
	registration := req.GetRegistration()
	who, err := peerFromProto(registration)
	if err != nil {
		return nil, err
	}
	if err := m.registry.checkMember(ctx, who); err != nil {
		return nil, err
	}
	if err := m.registry.checkReachable(ctx, who, registration); err != nil {
		return nil, err
	}
	if _, err := s.leading(); err != nil {
		return nil, err
	}
	cause := &metadatav1.Cause{Principal: "controller", RequestKind: "RegisterController", ClientAddress: callerOf(ctx)}
	_, offset, err := active.DoAllowStale(ctx, m.loop, controller.RegisterController, registration, cause, fsm.RandomUUID(rand.Reader))
	if err != nil {
		return nil, m.peers.refusalOf(err)
	}
	return &quorumv1.RegisterControllerResponse{MetadataOffset: offset}, nil
}

// Announce verifies a member's new address, and uses it until the member has registered.
func (s *service) Announce(ctx context.Context, req *quorumv1.AnnounceRequest) (*quorumv1.AnnounceResponse, error) {
	m := s.node.member.Load()
	if m == nil {
		return nil, answerUnformatted(nil, nil)
	}
	who, err := peerFromProto(req)
	if err != nil {
		return nil, err
	}
	if !m.registry.belongs(who) {
		return nil, notAMember(who)
	}
	found, err := m.peers.fetchStatus(ctx, req.GetAddress())
	if err != nil {
		return nil, m.registry.unreachable(who, req.GetAddress(), err)
	}
	if other := (peerStatus{status: found}).peer(); other != who {
		return nil, m.registry.unreachable(who, req.GetAddress(), fmt.Errorf("node %s responds there", other))
	}
	if err := m.registry.checkOldAddress(ctx, who, found.GetIncarnationId(), req.GetAddress()); err != nil {
		return nil, err
	}
	resp := &quorumv1.AnnounceResponse{PreviousAddress: m.peers.book.Public(who)}
	if req.GetDryRun() {
		return resp, nil
	}
	return resp, m.registry.acceptAddress(ctx, who, req.GetAddress())
}

// peerFromProto returns the Raft identity in a request.
func peerFromProto(r interface {
	GetNodeId() int32
	GetDirectoryId() []byte
},
) (transport.PeerID, error) {
	directory, err := fsm.UUIDFromBytes(r.GetDirectoryId())
	if err != nil {
		return transport.PeerID{}, status.Errorf(codes.InvalidArgument, "directory id: %v", err)
	}
	return transport.PeerID{NodeID: r.GetNodeId(), Directory: directory}, nil
}

// checkReachable checks that the member responds at the address in its registration.
func (r *registry) checkReachable(ctx context.Context, who transport.PeerID, registration *metadatav1.ControllerRegistered) error {
	listeners, err := fsm.ListenersFromProto(registration.GetListeners())
	if err != nil || len(listeners) == 0 {
		return rpc.Refusal(codes.InvalidArgument, controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION,
			fmt.Sprintf("the registration of node %d has no valid address: %v", who.NodeID, err), "")
	}
	address := listeners[0].Address()
	if err := r.checkOldAddress(ctx, who, registration.GetIncarnationId(), address); err != nil {
		return err
	}
	return r.acceptAddress(ctx, who, address)
}

// checkOldAddress returns an error if a process at the member's old address contradicts the new one. The two checks run
// concurrently, because each takes statusTimeout if the old host is switched off.
func (r *registry) checkOldAddress(ctx context.Context, who transport.PeerID, incarnation []byte, address string) error {
	move := make(chan error, 1)
	go func() { move <- r.checkMove(ctx, who, address) }()
	duplicate := r.checkOnlyProcess(ctx, who, incarnation)
	return cmp.Or(duplicate, <-move)
}

// acceptAddress adds an address to the address book if the member completes a handshake there.
func (r *registry) acceptAddress(ctx context.Context, who transport.PeerID, address string) error {
	if err := r.raft.layer.Verify(ctx, who, address); err != nil {
		return r.unreachable(who, address, err)
	}
	return nil
}

func (r *registry) unreachable(who transport.PeerID, address string, err error) error {
	return rpc.Refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION,
		fmt.Sprintf("node %d cannot reach node %d at %s: %v; set advertised.listeners of node %d to an address that the other quorum nodes can reach",
			r.self.NodeID, who.NodeID, address, err, who.NodeID), "")
}

// checkMove prevents another process from taking over a member's address. Any client of the quorum port can send a
// registration and pose as the member. So if the member still responds at its old address, it must confirm the new one.
// Addresses given by an operator are trusted.
func (r *registry) checkMove(ctx context.Context, who transport.PeerID, address string) error {
	if r.peers.book.IsGiven(address) {
		return nil
	}
	found, err := r.peers.find(ctx, who)
	if err != nil {
		return nil //nolint:nilerr // the member has left its earlier address
	}
	if named := found.addressOf(who); found.address != address && named != address {
		return rpc.Refusal(codes.PermissionDenied, controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION,
			fmt.Sprintf("node %d is running at %s and advertises %s, not %s; if two processes use copies of one data directory, stop one of them",
				who.NodeID, found.address, named, address), "")
	}
	return nil
}
