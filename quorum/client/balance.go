package client

import (
	"context"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// RemoveBrokers starts or cancels the removal of brokers. It is idempotent.
func (c *Client) RemoveBrokers(ctx context.Context, req *controllerv1.RemoveBrokersRequest) (*controllerv1.RemoveBrokersResponse, error) {
	return invoke(ctx, c, services.RemoveBrokers, req, idempotent)
}

// DescribeBalance returns the balancer's state and its plan.
func (c *Client) DescribeBalance(ctx context.Context, req *controllerv1.DescribeBalanceRequest) (*controllerv1.DescribeBalanceResponse, error) {
	return invoke(ctx, c, services.DescribeBalance, req, idempotent)
}

// ApplyBalance starts the suggested moves. A repeated request starts only what the first one left.
func (c *Client) ApplyBalance(ctx context.Context, req *controllerv1.ApplyBalanceRequest) (*controllerv1.ApplyBalanceResponse, error) {
	return invoke(ctx, c, services.ApplyBalance, req, idempotent)
}
