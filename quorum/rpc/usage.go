package rpc

import (
	"context"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

func (s *brokerService) ReportUsage(ctx context.Context, req *controllerv1.ReportUsageRequest) (*controllerv1.ReportUsageResponse, error) {
	return do(ctx, s.Deps, controller.ReportUsage, req, byBroker(ctx, "ReportUsage"))
}

// DescribeUsage needs no proof of leadership, because the reports are seconds old anyway.
func (s *adminService) DescribeUsage(ctx context.Context, req *controllerv1.DescribeUsageRequest) (*controllerv1.DescribeUsageResponse, error) {
	usage, err := do(ctx, s.Deps, controller.DescribeUsage, req, caller{allowStale: true})
	if err != nil {
		return nil, err
	}
	return usage.Page(req.GetFirstBrokerId()), nil
}
