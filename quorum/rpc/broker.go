package rpc

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

// brokerService implements BrokerService of broker.proto. Heartbeats are handled in session.go.
type brokerService struct {
	controllerv1.UnimplementedBrokerServiceServer
	Deps
	heartbeats *lockedCoalescer
	// reports holds one token for each inventory that is being received.
	reports chan struct{}
}

func (s *brokerService) Register(ctx context.Context, req *controllerv1.RegisterRequest) (*controllerv1.RegisterResponse, error) {
	by := byBroker(ctx, "RegisterBroker")
	by.allowStale = false // the broker exits if its registration is rejected
	return do(ctx, s.Deps, controller.RegisterBroker, req, by)
}

func (s *brokerService) AlterPartitions(ctx context.Context, req *controllerv1.AlterPartitionsRequest) (*controllerv1.AlterPartitionsResponse, error) {
	return do(ctx, s.Deps, controller.AlterPartitions, req, byBroker(ctx, "AlterPartitions"))
}

func (s *brokerService) ReserveProducerIDs(ctx context.Context, req *controllerv1.ReserveProducerIDsRequest) (*controllerv1.ReserveProducerIDsResponse, error) {
	return do(ctx, s.Deps, controller.ReserveProducerIDs, req, byBroker(ctx, "ReserveProducerIDs"))
}

// AssignReplicas does not allow a stale response, because a broker never repeats a rejected assignment. A deposed
// controller could otherwise reject the assignment for a topic that it has not seen.
func (s *brokerService) AssignReplicas(ctx context.Context, req *controllerv1.AssignReplicasRequest) (*controllerv1.AssignReplicasResponse, error) {
	by := byBroker(ctx, "AssignReplicas")
	by.allowStale = false
	return do(ctx, s.Deps, controller.AssignReplicas, req, by)
}

// lockedCoalescer is the HeartbeatCoalescer that all sessions share.
type lockedCoalescer struct {
	// mu guards inner.
	mu    sync.Mutex
	inner *HeartbeatCoalescer[func()]
}

func newLockedCoalescer() *lockedCoalescer {
	return &lockedCoalescer{inner: NewHeartbeatCoalescer[func()]()}
}

func (f *lockedCoalescer) accept(s *BrokerSession, img *fsm.Image, req *controllerv1.SessionRequest, decide func()) Handling {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.inner.Accept(s, img, req, decide)
}

func (f *lockedCoalescer) end(s *BrokerSession, img *fsm.Image, byPeer bool) (broker int32, epoch int64, gone bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.inner.End(s, img, byPeer)
}

func (f *lockedCoalescer) decided(broker int32) (func(), bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.inner.Decided(broker)
}

// run calls decide, and then handles any goodbye that arrived in the meantime.
func (f *lockedCoalescer) run(broker int32, decide func()) {
	for more := true; more; {
		decide()
		decide, more = f.decided(broker)
	}
}

// maxReports limits the number of inventories that are received concurrently (I20), because each can use many
// megabytes. Further reports wait.
const maxReports = 8

type inventoryStream = grpc.ClientStreamingServer[controllerv1.ReportInventoryRequest, controllerv1.ReportInventoryResponse]

// ReportInventory receives all parts of an inventory and passes it to the controller.
func (s *brokerService) ReportInventory(stream inventoryStream) error {
	if err := s.admit(); err != nil {
		return err
	}
	// Reject early, to avoid receiving a large report for nothing.
	if !s.Loop.Active() {
		return s.notActive()
	}
	ctx, cancel := withTimeout(stream.Context(), active.MaxOpTime.Milliseconds())
	defer cancel()
	select {
	case s.reports <- struct{}{}:
		defer func() { <-s.reports }()
	case <-ctx.Done():
		return s.refuse(controllerv1.ErrorCode_ERROR_CODE_OVERLOADED,
			"the controller is already receiving %d inventories; retry later", maxReports)
	}
	report, err := s.receiveReport(stream)
	if err != nil {
		return err
	}
	by := byBroker(ctx, "ReportInventory")
	resp, _, err := active.DoAllowStale(ctx, s.Loop, controller.ReportInventory, report, by.cause, by.requestID)
	if err != nil {
		return s.status(err)
	}
	return stream.SendAndClose(resp)
}

// receiveReport reads all parts of a report. They must agree on broker, broker epoch and metadata offset.
func (s *brokerService) receiveReport(stream inventoryStream) (*controller.InventoryReport, error) {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST
	var report *controller.InventoryReport
	var first *controllerv1.ReportInventoryRequest
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if report == nil {
			first = part
			report = controller.NewInventoryReport(part.GetBrokerId(), part.GetBrokerEpoch(), part.GetMetadataOffset())
		}
		if part.GetBrokerId() != first.GetBrokerId() || part.GetBrokerEpoch() != first.GetBrokerEpoch() ||
			part.GetMetadataOffset() != first.GetMetadataOffset() {
			return nil, s.refuse(invalid, "the messages of an inventory differ in broker id, broker epoch or metadata offset")
		}
		if err := report.Add(part.GetReplicas()); err != nil {
			return nil, s.refuse(invalid, "%v", err)
		}
	}
	if report == nil {
		return nil, s.refuse(invalid, "the inventory stream contains no message")
	}
	report.Seal()
	return report, nil
}
