package quorum

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/transport"
)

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
	proof, err := quorumv1.NewQuorumServiceClient(conn).ProveAddress(ctx, &quorumv1.ProveAddressRequest{Address: address, Nonce: nonce.Bytes()})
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
		return nil, status.Errorf(codes.FailedPrecondition, "node %d advertises %s, not %.100q", m.local.self.NodeID, m.peers.advertised(), address)
	}
	return &quorumv1.ProveAddressResponse{PublicKey: key.Public(), Signature: key.SignAddress(address, nonce)}, nil
}
