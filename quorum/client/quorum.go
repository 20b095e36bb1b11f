package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// ChangeQuorum starts to add, replace or remove a voter. It is idempotent, and returns before the change is done.
func (c *Client) ChangeQuorum(ctx context.Context, req *quorumv1.ChangeQuorumRequest) (resp *quorumv1.ChangeQuorumResponse, err error) {
	err = c.call(ctx, idempotent, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		resp, err = quorumv1.NewQuorumServiceClient(conn).ChangeQuorum(ctx, req)
		return err
	})
	return resp, err
}

// QuorumStatus asks the node at addr for its status.
func (c *Client) QuorumStatus(ctx context.Context, addr string) (*quorumv1.StatusResponse, error) {
	return callNode(ctx, c, addr, &quorumv1.StatusRequest{}, quorumv1.QuorumServiceClient.Status)
}

// AnyClusterStatus is like QuorumStatus, but the node may belong to any cluster, and the client does not adopt its id.
func (c *Client) AnyClusterStatus(ctx context.Context, addr string) (*quorumv1.StatusResponse, error) {
	return callNode(ctx, c, addr, &quorumv1.StatusRequest{}, quorumv1.QuorumServiceClient.Status, anyCluster{})
}

// QuorumObservers is like QuorumStatus, but the active controller also reports the progress of the brokers.
func (c *Client) QuorumObservers(ctx context.Context, addr string) (*quorumv1.StatusResponse, error) {
	return callNode(ctx, c, addr, &quorumv1.StatusRequest{Observers: true}, quorumv1.QuorumServiceClient.Status)
}

// BrokerPositions returns the latest reports that the node at addr has from brokers without an active controller. The
// node may be empty, or belong to any cluster.
func (c *Client) BrokerPositions(ctx context.Context, addr string) ([]*quorumv1.BrokerPosition, error) {
	conn, err := c.pool.get(addr)
	if err != nil {
		return nil, err
	}
	resp, err := quorumv1.NewRecoveryServiceClient(conn).Inspect(ctx, &quorumv1.InspectRequest{}, anyCluster{})
	return resp.GetBrokers(), err
}

// Announce gives the node at addr the new address of another member.
func (c *Client) Announce(ctx context.Context, addr string, req *quorumv1.AnnounceRequest) (*quorumv1.AnnounceResponse, error) {
	return callNode(ctx, c, addr, req, quorumv1.QuorumServiceClient.Announce)
}

// TransferLeadership asks the leader at addr to transfer leadership to nodeID. With -1 the leader chooses the target.
func (c *Client) TransferLeadership(ctx context.Context, addr string, nodeID int32) (*quorumv1.TransferLeadershipResponse, error) {
	return callNode(ctx, c, addr, &quorumv1.TransferLeadershipRequest{NodeId: nodeID},
		quorumv1.QuorumServiceClient.TransferLeadership)
}

// CheckTransfer is the dry run of TransferLeadership.
func (c *Client) CheckTransfer(ctx context.Context, addr string, nodeID int32) (*quorumv1.CheckTransferResponse, error) {
	return callNode(ctx, c, addr, &quorumv1.CheckTransferRequest{NodeId: nodeID},
		quorumv1.QuorumServiceClient.CheckTransfer)
}

// callNode calls one node without retries. A rejection with an error code is returned as an *Error.
func callNode[Req, Resp any](ctx context.Context, c *Client, addr string, req Req,
	method func(quorumv1.QuorumServiceClient, context.Context, Req, ...grpc.CallOption) (Resp, error), opts ...grpc.CallOption,
) (Resp, error) {
	var none Resp
	ctx, cancel := c.withLifetime(ctx)
	defer cancel()
	conn, err := c.pool.get(addr)
	if err != nil {
		return none, err
	}
	resp, err := method(quorumv1.NewQuorumServiceClient(conn), ctx, req, opts...)
	if err == nil {
		return resp, nil
	}
	if e := refusalOf(err); e != nil {
		return none, e
	}
	return none, fmt.Errorf("request to %s: %w", addr, err)
}

// ActiveStatus returns the result of QuorumObservers on the active controller. It retries until ctx is done.
func (c *Client) ActiveStatus(ctx context.Context) (*quorumv1.StatusResponse, error) {
	ctx, cancel := c.withLifetime(ctx)
	defer cancel()
	var p backoff
	for {
		addr, err := c.locate(ctx)
		if err != nil {
			return nil, c.contextError(ctx, err, nil)
		}
		asking, stop := context.WithTimeout(ctx, probeTimeout)
		st, err := c.QuorumObservers(asking, addr)
		stop()
		if err == nil && st.GetActive() {
			return st, nil
		}
		c.clearActive(addr)
		if !p.wait(ctx, nil) {
			return nil, c.contextError(ctx, context.Cause(ctx), nil)
		}
	}
}

// changePoll is the time between two status requests of AwaitQuorumChange.
const changePoll = 100 * time.Millisecond

// ErrChangeOverridden is returned by AwaitQuorumChange when a later request has set another target for the node id.
var ErrChangeOverridden = errors.New("a later request for the same node id has replaced this change")

// AwaitQuorumChange waits until the change that ChangeQuorum has accepted is done, and returns the resulting
// membership. progress may be nil; it receives each new reason for waiting.
//
// If ctx is done first, the error has the code REQUEST_TIMED_OUT and the change continues.
func (c *Client) AwaitQuorumChange(ctx context.Context, nodeID int32, accepted *quorumv1.ChangeQuorumResponse, progress func(string)) (*quorumv1.Membership, error) {
	reported := "no controller is active"
	for ctx.Err() == nil {
		st, err := c.ActiveStatus(ctx)
		if err != nil && ctx.Err() == nil {
			return nil, err
		}
		// A deposed controller may not have the change yet.
		if st.GetMembership() != nil && st.GetNextMetadataOffset() > accepted.GetMetadataOffset() {
			target, waiting := progressOf(st.GetMembership(), nodeID)
			switch {
			case !bytes.Equal(target, accepted.GetDirectoryId()):
				return nil, ErrChangeOverridden
			case waiting == "":
				return st.GetMembership(), nil
			case waiting != reported && progress != nil:
				progress(waiting)
			}
			reported = waiting
		}
		sleep.For(ctx, changePoll)
	}
	return nil, &Error{
		Code:    controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT,
		Message: fmt.Sprintf("the change of node %d is not done yet, and continues in the background: %s", nodeID, reported),
	}
}

// progressOf returns the target directory of a node id, and why the change is not done. The target's own reason comes
// first, because the old directory waits for it.
func progressOf(s *quorumv1.Membership, nodeID int32) (target []byte, waiting string) {
	for _, m := range s.GetMembers() {
		if m.GetNodeId() != nodeID {
			continue
		}
		if !m.GetLeaving() {
			target = m.GetDirectoryId()
		}
		if m.GetWaiting() != "" && (waiting == "" || !m.GetLeaving()) {
			waiting = m.GetWaiting()
		}
	}
	return target, waiting
}

// LearnControllers adds the addresses of the quorum nodes that are registered in img. A running broker can then find
// the quorum after all its bootstrap servers were replaced.
func (c *Client) LearnControllers(img *fsm.Image) {
	for node := range img.Controllers() {
		if len(node.Listeners) > 0 {
			c.addAddress(node.Listeners[0].Address())
		}
	}
}
