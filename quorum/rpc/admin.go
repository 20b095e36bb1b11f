package rpc

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/internal/principal"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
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
	"CreateTopics": true, "CreatePartitions": true, "UndeleteTopic": true, "AlterConfigs": true, "AlterReassignments": true,
	"AlterClientQuotas": true, "UpdateFeatures": true, "ElectLeaders": true, "ApplyBalance": true,
	"CreateAcls": true, "AlterScramCredentials": true, "CreateDelegationToken": true,
}

// checkDiskSpace rejects requests that enlarge the metadata or move data while the quorum's disks are nearly full.
// Deletions, fencing and the brokers' own requests continue, because they are small and keep partitions available.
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
		resp.Warning = fmt.Sprintf("the certificate of broker %d still works: %v; then run `skiff pki deny %s`", req.GetBrokerId(), lockout, name)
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
