package quorum

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/identity"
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
	_, offset, err := active.DoAllowStale(ctx, m.loop,
		controller.RegisterController, registration, cause, fsm.RandomUUID(rand.Reader))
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

// hintsMax limits how many log entries are searched for addresses.
const hintsMax = 100_000

// loggedAddress is a member's address from a log entry that may be uncommitted.
type loggedAddress struct {
	index   uint64
	address string
}

// readHints searches the unapplied part of the log for the members' addresses, newest first.
//
// After a restart, the image stays at the last snapshot until there is a leader. If nodes have moved since that
// snapshot, they need the newer addresses to elect one. Using uncommitted entries is safe, because the handshake
// verifies the peer.
func (p *peers) readHints() {
	hints := map[transport.PeerID]loggedAddress{}
	others := p.raft.otherServers()
	missing := func(peer transport.PeerID) bool { return hints[peer].address == "" }
	applied, last := p.machine.index.Load(), p.raft.LastIndex()
	for index := last; index > applied && last-index < hintsMax &&
		slices.ContainsFunc(others, missing) && p.ctx.Err() == nil; index-- {
		var log raft.Log
		if err := p.raft.store.GetLog(index, &log); err != nil {
			break // reached the start of the log
		}
		for peer, address := range addressesIn(&log) {
			if _, newer := hints[peer]; !newer {
				hints[peer] = loggedAddress{index: index, address: address}
			}
		}
	}
	p.hints.Store(&hints)
}

// addressesIn returns the addresses of the quorum nodes that an entry registers or adds.
func addressesIn(log *raft.Log) map[transport.PeerID]string {
	if log.Type != raft.LogCommand {
		return nil
	}
	envelope, err := fsm.DecodeEnvelope(log.Data)
	if err != nil {
		return nil // the state machine reports this error
	}
	found := map[transport.PeerID]string{}
	for _, b := range envelope.GetBatches() {
		for _, r := range b.GetRecords() {
			if v := r.GetQuorumVoter(); v.GetAddress() != "" {
				if directory, err := fsm.UUIDFromBytes(v.GetDirectoryId()); err == nil {
					found[transport.PeerID{NodeID: v.GetNodeId(), Directory: directory}] = v.GetAddress()
				}
			}
			reg := r.GetControllerRegistered()
			directory, err := fsm.UUIDFromBytes(reg.GetDirectoryId())
			listeners, invalid := fsm.ListenersFromProto(reg.GetListeners())
			if err == nil && invalid == nil && len(listeners) > 0 {
				found[transport.PeerID{NodeID: reg.GetNodeId(), Directory: directory}] = listeners[0].Address()
			}
		}
	}
	return found
}

// hint returns the address that readHints found for peer. It returns "" once the image has caught up with that entry.
func (p *peers) hint(peer transport.PeerID) string {
	hints := p.hints.Load()
	if hints == nil {
		return ""
	}
	if h := (*hints)[peer]; h.index > p.machine.index.Load() {
		return h.address
	}
	return ""
}

// authenticate returns nil if a response from address, which claims to come from who, may stop this node.
//
// Without TLS, any client of the quorum port can register its own address for a stopped member. So unless an operator
// gave the address, the member must sign it with its directory key (docs/internals/design/voters.md#address-proofs).
func (p *peers) authenticate(who transport.PeerID, address string) error {
	if p.book.IsGiven(address) || p.cfg.TLS != nil && !p.cfg.TLS.Optional() {
		return nil
	}
	if who != p.self && !slices.Contains(p.raft.otherServers(), who) {
		return fmt.Errorf("%s is not a known member", who)
	}
	conn, err := p.dialQuorum(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(p.ctx, statusTimeout)
	defer cancel()
	nonce := fsm.RandomUUID(rand.Reader)
	proof, err := quorumv1.NewQuorumServiceClient(conn).ProveAddress(ctx,
		&quorumv1.ProveAddressRequest{Address: address, Nonce: nonce.Bytes()})
	if err != nil {
		return fmt.Errorf("no proof of the address: %.200q", status.Convert(err).Message())
	}
	if !identity.VerifyAddress(who.Directory, address, nonce, proof.GetPublicKey(), proof.GetSignature()) {
		return errors.New("the proof of the address is invalid")
	}
	return nil
}

// ProveAddress signs one of this node's own addresses. It refuses others, because a process at a false address could
// forward the request.
func (s *service) ProveAddress(ctx context.Context, req *quorumv1.ProveAddressRequest) (*quorumv1.ProveAddressResponse, error) {
	m, key := s.node.member.Load(), s.node.view.Load().key
	if m == nil {
		return nil, answerUnformatted(nil, nil)
	}
	nonce, err := fsm.UUIDFromBytes(req.GetNonce())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "nonce: %v", err)
	}
	if key == nil {
		return nil, status.Errorf(codes.FailedPrecondition, "node %d has no directory key", m.local.self.NodeID)
	}
	local := ""
	if p, ok := peer.FromContext(ctx); ok && p.LocalAddr != nil {
		local, _ = splitAddress(p.LocalAddr.String())
	}
	address := req.GetAddress()
	planned := address != "" && address == m.local.plan.AddressOf(m.local.self)
	if !planned && !slices.Contains(m.peers.candidates(local), address) {
		return nil, status.Errorf(codes.FailedPrecondition, "node %d advertises %s, not %.100q",
			m.local.self.NodeID, m.peers.advertised(), address)
	}
	return &quorumv1.ProveAddressResponse{PublicKey: key.Public(), Signature: key.SignAddress(address, nonce)}, nil
}
