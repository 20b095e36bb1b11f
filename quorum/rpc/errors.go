package rpc

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// refuse returns a gRPC error that includes the address of the active controller.
func (d Deps) refuse(code controllerv1.ErrorCode, format string, args ...any) error {
	return statusOf(&controllerv1.Error{Code: code, Message: fmt.Sprintf(format, args...), ActiveController: d.Node.ActiveController()})
}

// notActive returns the error for a request that needs the active controller.
func (d Deps) notActive() error {
	return d.refuse(controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER, "this node is not the active controller")
}

// status converts an error of package active to a gRPC error.
func (d Deps) status(err error) error {
	if err == nil {
		return nil
	}
	if refusal, ok := errors.AsType[*controller.Refusal](err); ok {
		return d.refuse(refusal.Code, "%s", refusal.Message)
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return status.FromContextError(err).Err()
	}
	return d.refuse(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR, "%v", err)
}

// statusOf makes a gRPC status with e as its detail.
func statusOf(e *controllerv1.Error) error {
	s := status.New(grpcCode(e.GetCode()), e.GetMessage())
	if with, err := s.WithDetails(e); err == nil {
		s = with
	}
	return s.Err()
}

// grpcCodes maps error codes for generic gRPC tools, which ignore the detail. The default is FailedPrecondition.
var grpcCodes = map[controllerv1.ErrorCode]codes.Code{
	controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER:       codes.Unavailable,
	controllerv1.ErrorCode_ERROR_CODE_FROZEN:               codes.Unavailable,
	controllerv1.ErrorCode_ERROR_CODE_OVERLOADED:           codes.ResourceExhausted,
	controllerv1.ErrorCode_ERROR_CODE_INVENTORY_AWAITED:    codes.Unavailable,
	controllerv1.ErrorCode_ERROR_CODE_REQUEST_LATE:         codes.Aborted,
	controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN:      codes.DeadlineExceeded,
	controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT:    codes.DeadlineExceeded,
	controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR: codes.Internal,
	controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST:      codes.InvalidArgument,

	controllerv1.ErrorCode_ERROR_CODE_CLUSTER_AUTHORIZATION_FAILED: codes.PermissionDenied,
}

func grpcCode(code controllerv1.ErrorCode) codes.Code {
	if c, ok := grpcCodes[code]; ok {
		return c
	}
	return codes.FailedPrecondition
}

// Refusal returns a gRPC error with a controller.v1.Error as its detail.
func Refusal(code codes.Code, reason controllerv1.ErrorCode, message, activeController string) error {
	s := status.New(code, message)
	detailed, err := s.WithDetails(&controllerv1.Error{Code: reason, Message: message, ActiveController: activeController})
	if err != nil {
		return s.Err()
	}
	return detailed.Err()
}
