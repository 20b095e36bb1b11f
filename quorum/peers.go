package quorum

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/transport"
)

const (
	// statusTimeout limits one Status call to a peer.
	statusTimeout = time.Second
	// roundsMax limits the rounds of discoverPeers.
	roundsMax = 3
	// addressesMax limits how many addresses discoverPeers tries.
	addressesMax = 64
)

// peerStatus is a node's Status response and the address it came from.
type peerStatus struct {
	address string
	status  *quorumv1.StatusResponse
}

// leads is a sort key: 1 for the leader, otherwise 0.
func (a peerStatus) leads() int {
	if a.status.GetActive() || a.status.GetRaftState() == raft.Leader.String() {
		return 1
	}
	return 0
}

func (a peerStatus) peer() transport.PeerID {
	directory, err := fsm.UUIDFromBytes(a.status.GetDirectoryId())
	if err != nil {
		return transport.PeerID{}
	}
	return transport.PeerID{NodeID: a.status.GetNodeId(), Directory: directory}
}

// addressOf returns a voter's address according to this response, or "".
func (a peerStatus) addressOf(who transport.PeerID) string {
	for _, v := range a.status.GetVoters() {
		if v.GetNodeId() == who.NodeID && bytes.Equal(v.GetDirectoryId(), who.Directory.Bytes()) {
			return v.GetAddress()
		}
	}
	return ""
}

// discoverPeers calls Status at every known address of the other members, and then at the addresses in the responses.
// It updates the address book. It returns one response per member, and the errors of the failed calls.
func (m *member) discoverPeers() (found []peerStatus, failures []error) {
	others := m.otherServers()
	var next []string
	for _, p := range others {
		next = append(next, m.node.book.Lookup(p)...)
	}
	next = append(append(next, m.cfg.Bootstrap...), m.registrar.advertised()) // a clone advertises the original node's address
	var asked []string
	for range roundsMax {
		var round []string
		for _, address := range next {
			if address != "" && !slices.Contains(asked, address) && len(asked) < addressesMax {
				asked, round = append(asked, address), append(round, address)
			}
		}
		next = nil
		answers, errs := m.node.fetchStatuses(m.ctx, round)
		failures = append(failures, errs...)
		for _, a := range answers {
			m.maybeHintSuccessor(a)
			peer := a.peer()
			if !m.inSameQuorum(a) || slices.ContainsFunc(found, func(f peerStatus) bool { return f.peer() == peer }) {
				continue
			}
			found = append(found, a)
			if slices.Contains(others, peer) {
				m.node.book.Seen(peer, a.address)
			}
			next = append(next, a.status.GetActiveController())
			for _, v := range a.status.GetVoters() {
				if !bytes.Equal(v.GetDirectoryId(), m.self.Directory.Bytes()) { // this node's old address may be silent
					next = append(next, v.GetAddress())
				}
			}
		}
	}
	return found, failures
}

// inSameQuorum reports whether a response comes from another process of this cluster and lineage. The local
// configuration cannot decide that, because members may have changed while this node was down.
func (m *member) inSameQuorum(a peerStatus) bool {
	return a.status.GetPlan().GetClusterId() == m.plan.ClusterID &&
		bytes.Equal(a.status.GetLineage().GetUuid(), m.plan.LineageID().UUID.Bytes()) &&
		!bytes.Equal(a.status.GetIncarnationId(), m.node.incarnation.Bytes())
}

// fetchStatuses calls Status at all addresses concurrently.
func (n *Node) fetchStatuses(ctx context.Context, addresses []string) (answers []peerStatus, failures []error) {
	type answer struct {
		peerStatus
		err error
	}
	all := make([]answer, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		asking.Go(func() {
			s, err := n.fetchStatus(ctx, address)
			all[i] = answer{peerStatus{address: address, status: s}, err}
		})
	}
	asking.Wait()
	for _, a := range all {
		if a.err != nil {
			failures = append(failures, fmt.Errorf("%s: %s", a.address, status.Convert(a.err).Message()))
			continue
		}
		answers = append(answers, a.peerStatus)
	}
	return answers, failures
}

// find tries a peer's known addresses and returns the first response from that peer.
func (m *member) find(ctx context.Context, peer transport.PeerID) (peerStatus, error) {
	addresses := m.node.book.Lookup(peer)
	if len(addresses) == 0 {
		return peerStatus{}, fmt.Errorf("no address of node %d is known", peer.NodeID)
	}
	return transport.FirstOf(ctx, addresses, func(ctx context.Context, address string) (peerStatus, error) {
		s, err := m.node.fetchStatus(ctx, address)
		a := peerStatus{address: address, status: s}
		if err == nil && a.peer() != peer {
			err = fmt.Errorf("the address belongs to node %s, not %s", a.peer(), peer)
		}
		return a, err
	}, func(peerStatus) {})
}

func (n *Node) fetchStatus(ctx context.Context, address string) (*quorumv1.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	conn, err := n.dialQuorum(address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return quorumv1.NewQuorumServiceClient(conn).Status(ctx, &quorumv1.StatusRequest{})
}

// requestRegistration sends a registration to the node at address and returns its metadata offset.
func (m *member) requestRegistration(address string, registration *metadatav1.ControllerRegistered) (int64, error) {
	conn, err := m.node.dialQuorum(address)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(m.ctx, registerTimeout)
	defer cancel()
	resp, err := quorumv1.NewQuorumServiceClient(conn).RegisterController(ctx, &quorumv1.RegisterControllerRequest{Registration: registration})
	return resp.GetMetadataOffset(), err
}

// refusalCode returns the controller's error code in a gRPC error, or UNSPECIFIED.
func refusalCode(err error) controllerv1.ErrorCode {
	for _, d := range status.Convert(err).Details() {
		if e, ok := d.(*controllerv1.Error); ok {
			return e.GetCode()
		}
	}
	return controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED
}

// dialQuorum returns a lazy gRPC connection to another quorum node.
func (n *Node) dialQuorum(address string) (*grpc.ClientConn, error) {
	options := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()}
	options = append(options, grpc.WithContextDialer(n.cfg.TLS.PeerDialer(n.cfg.Dial)))
	conn, err := grpc.NewClient("passthrough:///"+address, options...)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	return conn, nil
}

// localHost returns the local IP address of a connection to remote, or "" if it cannot connect.
func (m *member) localHost(remote string) string {
	ctx, cancel := context.WithTimeout(m.ctx, statusTimeout)
	defer cancel()
	conn, err := m.layer.Connect(ctx, remote)
	if err != nil {
		return ""
	}
	defer conn.Close()
	host, _, err := net.SplitHostPort(conn.LocalAddr().String())
	if err != nil {
		return ""
	}
	return host
}
