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

// adminService implements AdminService of admin.proto: requests of operators, and client requests that brokers forward.
type adminService struct {
	controllerv1.UnimplementedAdminServiceServer
	Deps
	// planning holds a token while a request runs the planner and decides with its plan.
	planning chan struct{}
}

// withContext is a request that names its principal, request id and timeout.
type withContext interface {
	GetContext() *controllerv1.RequestContext
}

func doAdmin[Req withContext, Resp any](ctx context.Context, d Deps, decide decision[Req, Resp], req Req, kind string) (Resp, error) {
	var none Resp
	if err := d.checkDiskSpace(kind); err != nil {
		return none, err
	}
	by, err := onBehalf(ctx, req.GetContext(), kind)
	if err != nil {
		return none, err
	}
	// Dry runs skip the leadership proof. The proof may append an entry, and then the real request would no longer get
	// the offsets that the dry run showed.
	by.allowStale = controller.IsDryRun(req) || kind == "Diagnose" || kind == "DescribeBalance"
	return do(ctx, d, controller.Idempotent(controller.RefuseLate(controller.WithDryRun(decide))), req, by)
}

// growing lists the requests that enlarge the metadata or move data and are not needed to keep the cluster running.
var growing = map[string]bool{
	"CreateTopics": true, "CreatePartitions": true, "UndeleteTopic": true,
	"AlterConfigs": true, "AlterReassignments": true,
	"AlterClientQuotas": true, "UpdateFeatures": true, "ElectLeaders": true, "ApplyBalance": true,
	"CreateAcls": true, "AlterScramCredentials": true, "CreateDelegationToken": true,
	"CreateMirror": true, "FollowTopics": true,
}

// checkDiskSpace rejects requests that enlarge the metadata or move data while the quorum's disks are nearly full.
// Deletions, fencing and the brokers' other requests continue, because they are small and keep partitions available.
func (d Deps) checkDiskSpace(kind string) error {
	if d.DiskFullReason == nil || !growing[kind] {
		return nil
	}
	why := d.DiskFullReason()
	if why == "" {
		return nil
	}
	return statusOf(&controllerv1.Error{Code: controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION, Message: why})
}

func (s *adminService) CreateTopics(ctx context.Context, req *controllerv1.CreateTopicsRequest) (*controllerv1.CreateTopicsResponse, error) {
	return doAdmin(ctx, s.Deps, controller.CreateTopics, req, "CreateTopics")
}

func (s *adminService) DeleteTopics(ctx context.Context, req *controllerv1.DeleteTopicsRequest) (*controllerv1.DeleteTopicsResponse, error) {
	return doAdmin(ctx, s.Deps, controller.DeleteTopics, req, "DeleteTopics")
}

func (s *adminService) ElectLeaders(ctx context.Context, req *controllerv1.ElectLeadersRequest) (*controllerv1.ElectLeadersResponse, error) {
	return doAdmin(ctx, s.Deps, controller.ElectLeaders, req, "ElectLeaders")
}

// UnregisterBroker keeps the broker's certificate if a running quorum node uses it too.
func (s *adminService) UnregisterBroker(ctx context.Context, req *controllerv1.UnregisterBrokerRequest) (*controllerv1.UnregisterBrokerResponse, error) {
	if s.BrokerName == nil || req.GetKeepCertificate() {
		return doAdmin(ctx, s.Deps, controller.UnregisterBroker, req, "UnregisterBroker")
	}
	name := s.BrokerName(req.GetBrokerId())
	lockout := s.CheckLockout(ctx, principal.DenyList{name: {}})
	req.KeepCertificate = lockout != nil
	resp, err := doAdmin(ctx, s.Deps, controller.UnregisterBroker, req, "UnregisterBroker")
	if err == nil && lockout != nil {
		resp = proto.CloneOf(resp) // retries may share the response
		resp.Warning = fmt.Sprintf("the certificate of broker %d still works: %v; then run `skiff pki deny %s`",
			req.GetBrokerId(), lockout, name)
	}
	return resp, err
}

func (s *adminService) HoldBroker(ctx context.Context, req *controllerv1.HoldBrokerRequest) (*controllerv1.HoldBrokerResponse, error) {
	return doAdmin(ctx, s.Deps, controller.HoldBroker, req, "HoldBroker")
}

func (s *adminService) AlterConfigs(ctx context.Context, req *controllerv1.AlterConfigsRequest) (*controllerv1.AlterConfigsResponse, error) {
	return doAdmin(ctx, s.Deps, controller.AlterConfigs, req, "AlterConfigs")
}

func (s *adminService) CreatePartitions(ctx context.Context, req *controllerv1.CreatePartitionsRequest) (*controllerv1.CreatePartitionsResponse, error) {
	return doAdmin(ctx, s.Deps, controller.CreatePartitions, req, "CreatePartitions")
}

func (s *adminService) AlterReassignments(ctx context.Context, req *controllerv1.AlterReassignmentsRequest) (*controllerv1.AlterReassignmentsResponse, error) {
	return doAdmin(ctx, s.Deps, controller.AlterReassignments, req, "AlterReassignments")
}

func (s *adminService) AlterClientQuotas(ctx context.Context, req *controllerv1.AlterClientQuotasRequest) (*controllerv1.AlterClientQuotasResponse, error) {
	return doAdmin(ctx, s.Deps, controller.AlterClientQuotas, req, "AlterClientQuotas")
}

func (s *adminService) UpdateFeatures(ctx context.Context, req *controllerv1.UpdateFeaturesRequest) (*controllerv1.UpdateFeaturesResponse, error) {
	return doAdmin(ctx, s.Deps, controller.UpdateFeatures, req, "UpdateFeatures")
}

func (s *adminService) ConfirmLineage(ctx context.Context, req *controllerv1.ConfirmLineageRequest) (*controllerv1.ConfirmLineageResponse, error) {
	return doAdmin(ctx, s.Deps, controller.ConfirmLineage, req, "ConfirmLineage")
}

func (s *adminService) ListAwaiting(ctx context.Context, req *controllerv1.ListAwaitingRequest) (*controllerv1.ListAwaitingResponse, error) {
	return doAdmin(ctx, s.Deps, controller.ListAwaiting, req, "ListAwaiting")
}

func (s *adminService) ElectAwaiting(ctx context.Context, req *controllerv1.ElectAwaitingRequest) (*controllerv1.ElectAwaitingResponse, error) {
	return doAdmin(ctx, s.Deps, controller.ElectAwaiting, req, "ElectAwaiting")
}

func (s *adminService) ListStrays(ctx context.Context, req *controllerv1.ListStraysRequest) (*controllerv1.ListStraysResponse, error) {
	return doAdmin(ctx, s.Deps, controller.ListStrays, req, "ListStrays")
}

func (s *adminService) UndeleteTopic(ctx context.Context, req *controllerv1.UndeleteTopicRequest) (*controllerv1.UndeleteTopicResponse, error) {
	return doAdmin(ctx, s.Deps, controller.UndeleteTopic, req, "UndeleteTopic")
}

// Diagnose implements AdminService with [controller.Diagnose].
func (s *adminService) Diagnose(ctx context.Context, req *controllerv1.DiagnoseRequest) (*controllerv1.DiagnoseResponse, error) {
	return doAdmin(ctx, s.Deps, controller.Diagnose, req, "Diagnose")
}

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
	resp, err := withPlan(ctx, s,
		req.GetBrokerIds(), func(plan *controller.BalancePlan) (*controllerv1.RemoveBrokersResponse, error) {
			return doAdmin(ctx, s.Deps, plan.RemoveBrokers, req, "RemoveBrokers")
		})
	if err == nil && lockout != nil {
		resp = proto.CloneOf(resp) // retries may share the response
		resp.Warnings = append(resp.Warnings,
			fmt.Sprintf("the brokers' certificates will still work: %v; then run `skiff pki deny`", lockout))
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
