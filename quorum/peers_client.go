package quorum

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/transport"
)

// statusTimeout limits one Status call to a peer.
const statusTimeout = time.Second

// peerClient calls other quorum nodes by address. A node has one before init too.
type peerClient struct {
	dial func(ctx context.Context, address string) (net.Conn, error)
}

// dialQuorum returns a lazy gRPC connection to another quorum node.
func (c peerClient) dialQuorum(address string) (*grpc.ClientConn, error) {
	options := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()}
	options = append(options, grpc.WithContextDialer(c.dial))
	conn, err := grpc.NewClient("passthrough:///"+address, options...)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	return conn, nil
}

func (c peerClient) fetchStatus(ctx context.Context, address string) (*quorumv1.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	conn, err := c.dialQuorum(address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return quorumv1.NewQuorumServiceClient(conn).Status(ctx, &quorumv1.StatusRequest{})
}

// fetchStatuses calls Status at all addresses concurrently.
func (c peerClient) fetchStatuses(ctx context.Context, addresses []string) (answers []peerStatus, failures []error) {
	type answer struct {
		peerStatus
		err error
	}
	all := make([]answer, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		asking.Go(func() {
			s, err := c.fetchStatus(ctx, address)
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

// uptimeAt returns how long the node at address has been running, or 0 if it does not respond.
func (c peerClient) uptimeAt(ctx context.Context, address string) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	conn, err := c.dialQuorum(address)
	if err != nil {
		return 0
	}
	defer conn.Close()
	found, err := quorumv1.NewRecoveryServiceClient(conn).Inspect(ctx, &quorumv1.InspectRequest{})
	if err != nil {
		return 0
	}
	return time.Duration(found.GetUptimeMs()) * time.Millisecond
}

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

// refusalCode returns the controller's error code in a gRPC error, or UNSPECIFIED.
func refusalCode(err error) controllerv1.ErrorCode {
	for _, d := range status.Convert(err).Details() {
		if e, ok := d.(*controllerv1.Error); ok {
			return e.GetCode()
		}
	}
	return controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED
}
