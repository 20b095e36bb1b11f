package client

import (
	"context"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// ReportUsage sends a broker's free space and replica sizes.
func (c *Client) ReportUsage(ctx context.Context, req *controllerv1.ReportUsageRequest) (*controllerv1.ReportUsageResponse, error) {
	return invoke(ctx, c, services.ReportUsage, req, idempotent)
}

// DescribeUsage returns one page of what the brokers have reported.
func (c *Client) DescribeUsage(ctx context.Context, req *controllerv1.DescribeUsageRequest) (*controllerv1.DescribeUsageResponse, error) {
	return invoke(ctx, c, services.DescribeUsage, req, idempotent)
}
