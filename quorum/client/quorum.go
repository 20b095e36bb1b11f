package client

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// RegisterController records where a quorum node is reached. It is repeated even when its outcome is unknown.
func (c *Client) RegisterController(ctx context.Context, req *quorumv1.RegisterControllerRequest) (*quorumv1.RegisterControllerResponse, error) {
	return invoke(ctx, c, services.RegisterController, req, idempotent)
}

// QuorumStatus asks the node at addr for its status.
func (c *Client) QuorumStatus(ctx context.Context, addr string) (*quorumv1.StatusResponse, error) {
	return callNode(ctx, c, addr, &quorumv1.StatusRequest{}, quorumv1.QuorumServiceClient.Status)
}

// QuorumObservers is QuorumStatus with the brokers that the node hears, if it is the active controller.
func (c *Client) QuorumObservers(ctx context.Context, addr string) (*quorumv1.StatusResponse, error) {
	return callNode(ctx, c, addr, &quorumv1.StatusRequest{Observers: true}, quorumv1.QuorumServiceClient.Status)
}

// Prepare has the node at addr write a plan of init.
func (c *Client) Prepare(ctx context.Context, addr string, plan *quorumv1.Plan) (*quorumv1.PrepareResponse, error) {
	return callNode(ctx, c, addr, &quorumv1.PrepareRequest{Plan: plan}, quorumv1.QuorumServiceClient.Prepare)
}

// Commit has the node at addr take on the plan that it prepared.
func (c *Client) Commit(ctx context.Context, addr string, planID []byte) (*quorumv1.CommitResponse, error) {
	return callNode(ctx, c, addr, &quorumv1.CommitRequest{PlanId: planID}, quorumv1.QuorumServiceClient.Commit)
}

// TransferLeadership asks the node at addr, which must lead, to hand over to another; -1 lets it choose.
func (c *Client) TransferLeadership(ctx context.Context, addr string, nodeID int32) (*quorumv1.TransferLeadershipResponse, error) {
	return callNode(ctx, c, addr, &quorumv1.TransferLeadershipRequest{NodeId: nodeID}, quorumv1.QuorumServiceClient.TransferLeadership)
}

// callNode asks one node, once. A refusal is an *Error; another error says that the node was not reached, or not in time.
func callNode[Req, Resp any](ctx context.Context, c *Client, addr string, req Req, method func(quorumv1.QuorumServiceClient, context.Context, Req, ...grpc.CallOption) (Resp, error)) (Resp, error) {
	var none Resp
	ctx, cancel := c.withLifetime(ctx)
	defer cancel()
	conn, err := c.pool.get(addr)
	if err != nil {
		return none, err
	}
	resp, err := method(quorumv1.NewQuorumServiceClient(conn), ctx, req)
	if err == nil {
		return resp, nil
	}
	if e := refusalOf(err); e != nil {
		return none, e
	}
	return none, fmt.Errorf("ask %s: %w", addr, err)
}

// ActiveStatus asks the active controller for its status, with the brokers that it hears. It looks for one until ctx ends.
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
