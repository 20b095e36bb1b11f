package quorum

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/identity"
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
	if refused, ok := errors.AsType[*controller.Refusal](err); ok {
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

// advertised returns the verified address, or else the first candidate.
func (p *peers) advertised() string {
	if address := p.address.Load(); address != nil {
		return *address
	}
	return p.candidates("")[0]
}

// proposed returns the address that this node is registering or has registered.
func (p *peers) proposed() string {
	if address := p.tried.Load(); address != nil {
		return *address
	}
	return p.advertised()
}

// candidates returns the addresses to try. A configured address is the only candidate. A guessed host name, such as a
// container's, may not resolve elsewhere. In that case the order is: the address given to init, the guessed name, the
// local IP address.
func (p *peers) candidates(local string) []string {
	e := p.cfg.Advertised
	port := e.Port
	if port == 0 {
		_, port = splitAddress(p.bound.String())
	}
	at := func(host string) string { return net.JoinHostPort(host, strconv.Itoa(int(port))) }
	configured := at(e.Host)
	if !e.HostGuessed {
		return []string{configured}
	}
	var all []string
	if address := p.plan.AddressOf(p.self); address != "" {
		if _, planned := splitAddress(address); planned == port {
			all = append(all, address)
		}
	}
	all = append(all, configured)
	if local != "" {
		all = append(all, at(local))
	}
	return all
}

// own returns the registration to write when this node becomes the controller. It is nil until a peer has verified the
// address.
func (p *peers) own() *metadatav1.ControllerRegistered {
	if address := p.address.Load(); address != nil {
		return p.recordFor(*address)
	}
	return nil
}

// recordFor returns this node's registration record for an address.
func (p *peers) recordFor(address string) *metadatav1.ControllerRegistered {
	return &metadatav1.ControllerRegistered{
		NodeId:        p.self.NodeID,
		DirectoryId:   p.self.Directory.Bytes(),
		IncarnationId: p.incarnation.Bytes(),
		Listeners:     []*metadatav1.Listener{p.cfg.Advertised.listener(address)},
		Features:      fsm.FeaturesProto(fsm.Supported()),
	}
}

// problemsProto returns the members whose last dial failed, for `skiff doctor`.
func (p *peers) problemsProto() []*quorumv1.PeerProblem {
	var list []*quorumv1.PeerProblem
	problems := p.raft.layer.Problems()
	for _, peer := range p.raft.otherServers() {
		problem, failed := problems[peer]
		if !failed {
			continue
		}
		out := &quorumv1.PeerProblem{
			Peer:  &quorumv1.Voter{NodeId: peer.NodeID, DirectoryId: peer.Directory.Bytes(), Address: p.book.Public(peer)},
			Error: strings.ToValidUTF8(oneLine(problem.Err), "?"), // it can quote the peer, and protobuf requires UTF-8
			AgeMs: time.Since(problem.Since).Milliseconds(), Failure: client.DialFailureOf(problem.Err),
		}
		if refused, ok := errors.AsType[*transport.RefusedError](problem.Err); ok {
			out.HandshakeResult = uint32(refused.Result)
		}
		list = append(list, out)
	}
	return list
}

// problemsText lists the peers that cannot be reached.
func (p *peers) problemsText() string {
	problems := p.raft.layer.Problems()
	lines := make([]string, 0, len(problems))
	for peer, problem := range problems {
		lines = append(lines, fmt.Sprintf("; peer %d unreachable since %s: %v",
			peer.NodeID, problem.Since.UTC().Format(time.RFC3339),
			strings.ReplaceAll(problem.Err.Error(), "\n", "; ")))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// votersProto returns the voters with their advertised addresses.
func (p *peers) votersProto() []*quorumv1.Voter { return p.serversProto(raft.Voter) }

func (p *peers) serversProto(suffrage raft.ServerSuffrage) []*quorumv1.Voter {
	var out []*quorumv1.Voter
	for _, server := range p.raft.servers() {
		peer, err := transport.ParsePeerID(string(server.ID))
		if err != nil || server.Suffrage != suffrage {
			continue
		}
		address := p.book.Public(peer)
		if peer == p.self {
			address = p.proposed()
		}
		out = append(out, &quorumv1.Voter{NodeId: peer.NodeID, DirectoryId: peer.Directory.Bytes(), Address: address})
	}
	return out
}

// exitIfWrongCluster stops the node if it must have the wrong addresses or the wrong volume. That is the case when some
// voters respond from one other cluster, and the remaining voters are not a majority. If they still are, the mistake
// may be on the other nodes, so this one keeps running.
func (p *peers) exitIfWrongCluster(problems map[transport.PeerID]transport.Problem) {
	strangers := map[string]int{}
	voters := 0
	for _, peer := range p.raft.voters() {
		voters++
		var refused *transport.RefusedError
		if errors.As(problems[peer].Err, &refused) &&
			refused.Result == transport.WrongCluster && p.book.IsGiven(refused.Address) {
			strangers[refused.Theirs.ClusterID]++
		}
	}
	for other, n := range strangers {
		if voters-n < voters/2+1 {
			p.fail(exit.Refused("correct the addresses of the other voters (--peer), or mount the volume that belongs to their cluster",
				"according to %s this node belongs to cluster %s, but %d of its %d voter addresses lead to cluster %s",
				filepath.Join(p.cfg.DataDir, identity.MetaFile), p.plan.ClusterID, n, voters, other))
		}
	}
}
