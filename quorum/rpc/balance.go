package rpc

import (
	"context"
	"fmt"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/internal/principal"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// withPlan makes a plan on the caller's goroutine, so that the event loop stays free, and passes it to decide. One
// request plans at a time. That bounds the load, and lets a removal see those that began before it.
func withPlan[Resp any](ctx context.Context, s *adminService, remove []int32, decide func(*controller.BalancePlan) (Resp, error)) (Resp, error) {
	var none Resp
	select {
	case s.planning <- struct{}{}:
		defer func() { <-s.planning }()
	case <-ctx.Done():
		return none, status.FromContextError(ctx.Err()).Err()
	}
	by := caller{cause: &metadatav1.Cause{RequestKind: "PrepareBalance"}, allowStale: true}
	in, err := do(ctx, s.Deps, controller.PrepareBalance, remove[:min(len(remove), controller.MaxBrokersPerRemoval)], by)
	if err != nil {
		return none, err
	}
	plan, err := in.Plan()
	if err != nil {
		return none, s.status(err)
	}
	return decide(plan)
}

// RemoveBrokers keeps the certificates if a running quorum node uses one of them, like UnregisterBroker.
func (s *adminService) RemoveBrokers(ctx context.Context, req *controllerv1.RemoveBrokersRequest) (*controllerv1.RemoveBrokersResponse, error) {
	if req.GetCancel() {
		return doAdmin(ctx, s.Deps, controller.CancelRemovals, req, "RemoveBrokers")
	}
	var lockout error
	if s.BrokerName != nil && !req.GetKeepCertificate() && len(req.GetBrokerIds()) <= controller.MaxBrokersPerRemoval {
		names := principal.DenyList{}
		for _, id := range req.GetBrokerIds() {
			names[s.BrokerName(id)] = principal.Successor{}
		}
		lockout = s.CheckLockout(ctx, names)
		req.KeepCertificate = lockout != nil
	}
	resp, err := withPlan(ctx, s, req.GetBrokerIds(), func(plan *controller.BalancePlan) (*controllerv1.RemoveBrokersResponse, error) {
		return doAdmin(ctx, s.Deps, plan.RemoveBrokers, req, "RemoveBrokers")
	})
	if err == nil && lockout != nil {
		resp = proto.CloneOf(resp) // retries may share the response
		resp.Warnings = append(resp.Warnings, fmt.Sprintf("the brokers' certificates will still work: %v; then run `skiff pki deny`", lockout))
	}
	return resp, err
}

func (s *adminService) DescribeBalance(ctx context.Context, req *controllerv1.DescribeBalanceRequest) (*controllerv1.DescribeBalanceResponse, error) {
	describe := func(plan *controller.BalancePlan) (*controllerv1.DescribeBalanceResponse, error) {
		return doAdmin(ctx, s.Deps, plan.DescribeBalance, req, "DescribeBalance")
	}
	if !req.GetFresh() {
		return describe(nil)
	}
	return withPlan(ctx, s, nil, describe)
}

func (s *adminService) ApplyBalance(ctx context.Context, req *controllerv1.ApplyBalanceRequest) (*controllerv1.ApplyBalanceResponse, error) {
	return withPlan(ctx, s, nil, func(plan *controller.BalancePlan) (*controllerv1.ApplyBalanceResponse, error) {
		return doAdmin(ctx, s.Deps, plan.ApplyBalance, req, "ApplyBalance")
	})
}
