package quorum

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/rpc"
	"github.com/skiffmq/skiff/quorum/transport"
)

type peersConfig struct {
	*local
	peerClient
	raft    *raftNode
	machine *stateMachine
	book    *transport.AddressBook
	// bound is the address that the node listens on.
	bound net.Addr
}

// peers has the addresses of the quorum's members, including this node's own. It is safe for concurrent use.
type peers struct {
	peersConfig
	// hints holds peer addresses from unapplied entries. It is nil until readHints runs.
	hints atomic.Pointer[map[transport.PeerID]loggedAddress]
	// address is the address at which a peer has reached this node, or nil. The registrar sets it.
	address atomic.Pointer[string]
	// tried is the address of the registrar's latest attempt, or nil. Peers read it through Status to check that a
	// registration really came from this node.
	tried atomic.Pointer[string]
}

// find tries a peer's known addresses and returns the first response from that peer.
func (p *peers) find(ctx context.Context, peer transport.PeerID) (peerStatus, error) {
	addresses := p.book.Lookup(peer)
	if len(addresses) == 0 {
		return peerStatus{}, fmt.Errorf("no address of node %d is known", peer.NodeID)
	}
	return transport.FirstOf(ctx, addresses, func(ctx context.Context, address string) (peerStatus, error) {
		s, err := p.fetchStatus(ctx, address)
		a := peerStatus{address: address, status: s}
		if err == nil && a.peer() != peer {
			err = fmt.Errorf("the address belongs to node %s, not %s", a.peer(), peer)
		}
		return a, err
	}, func(peerStatus) {})
}

// publicAddress returns a member's address for brokers and tools, or "" if it is unknown.
func (p *peers) publicAddress(peer transport.PeerID) string {
	if peer == p.self {
		return p.advertised()
	}
	return p.book.Public(peer)
}

// leaderAddress returns the Raft leader's address, or "" if it is unknown.
func (p *peers) leaderAddress() string {
	peer, ok := p.raft.leader()
	if !ok {
		return ""
	}
	return p.publicAddress(peer)
}

// refusalOf converts an error of the controller to a gRPC error that names the leader's address.
func (p *peers) refusalOf(err error) error {
	var refused *controller.Refusal
	if errors.As(err, &refused) {
		return rpc.Refusal(codes.Unavailable, refused.Code, refused.Message, p.leaderAddress())
	}
	return status.FromContextError(err).Err()
}

// registeredAddress returns the address that a peer has registered in the metadata, or else the one it joined with.
func (p *peers) registeredAddress(peer transport.PeerID) (string, bool) {
	if address := p.hint(peer); address != "" {
		return address, true
	}
	img := p.machine.image.Load()
	if img == nil {
		return "", false
	}
	if c, ok := img.Controller(peer.NodeID); ok && c.DirectoryID == peer.Directory && len(c.Listeners) > 0 {
		return c.Listeners[0].Address(), true
	}
	if v, ok := img.QuorumVoter(peer.NodeID); ok && v.DirectoryID == peer.Directory {
		return v.Address, true
	}
	return "", false
}

// memberAddresses returns the addresses of the other members according to the metadata log.
func (p *peers) memberAddresses() (addresses []string) {
	for _, peer := range p.raft.otherServers() {
		if address, ok := p.registeredAddress(peer); ok {
			addresses = append(addresses, address)
		}
	}
	return addresses
}
