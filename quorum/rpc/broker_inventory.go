package rpc

import (
	"errors"
	"io"

	"google.golang.org/grpc"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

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
		return s.refuse(controllerv1.ErrorCode_ERROR_CODE_OVERLOADED, "the controller is already receiving %d inventories; retry later", maxReports)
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
		if part.GetBrokerId() != first.GetBrokerId() || part.GetBrokerEpoch() != first.GetBrokerEpoch() || part.GetMetadataOffset() != first.GetMetadataOffset() {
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
