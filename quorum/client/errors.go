package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/grpc/status"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Error is a rejection by the quorum, or the result of a request that timed out.
type Error struct {
	// Code classifies the error. After REQUEST_TIMED_OUT the request had no effect. After OUTCOME_UNKNOWN it may have
	// taken effect, or may do so later.
	Code controllerv1.ErrorCode
	// Message describes the error for a user.
	Message string
	// ActiveController is host:port of the active controller according to the rejecting node. It may be empty.
	ActiveController string

	// Dial is set for a denial by [Config.StopOnCertificate].
	Dial quorumv1.DialFailure

	// foreignNode is set if the response came from a node of another cluster. The other nodes may still be the right ones.
	foreignNode bool
}

// Error returns code and message.
func (e *Error) Error() string { return fmt.Sprintf("%s: %s", e.Code, e.Message) }

// CodeOf returns the code of an *Error in err's chain, or ERROR_CODE_UNSPECIFIED.
func CodeOf(err error) controllerv1.ErrorCode {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED
}

// IsDenial reports whether a node has denied the caller the right to make a request.
func IsDenial(err error) bool {
	return CodeOf(err) == controllerv1.ErrorCode_ERROR_CODE_CLUSTER_AUTHORIZATION_FAILED
}

// ErrClosed is returned when the client was closed.
var ErrClosed = errors.New("the client is closed")

// refusalOf returns the detail of a gRPC status as an *Error, or nil if there is no such detail.
func refusalOf(err error) *Error {
	s, ok := status.FromError(err)
	if !ok {
		return nil
	}
	for _, d := range s.Details() {
		if e, ok := d.(*controllerv1.Error); ok {
			return &Error{Code: e.GetCode(), Message: e.GetMessage(), ActiveController: e.GetActiveController()}
		}
	}
	return nil
}

// RefusalIn returns the *Error in err's chain or in the details of a gRPC status, or nil.
func RefusalIn(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return refusalOf(err)
}

// notDoneCodes are the codes of requests that had no effect and may succeed later or on another node.
var notDoneCodes = map[controllerv1.ErrorCode]bool{
	controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER:    true,
	controllerv1.ErrorCode_ERROR_CODE_OVERLOADED:        true,
	controllerv1.ErrorCode_ERROR_CODE_FROZEN:            true,
	controllerv1.ErrorCode_ERROR_CODE_UNFORMATTED:       true,
	controllerv1.ErrorCode_ERROR_CODE_INVENTORY_AWAITED: true,
}

func (e *Error) notDone() bool { return notDoneCodes[e.Code] || e.foreignNode }

// mayRepeat reports whether the request can be retried after this error.
func (e *Error) mayRepeat(repeatable bool) bool {
	return e.notDone() || repeatable && e.Code == controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN
}

// wrongNode reports whether the retry should go to another node.
func (e *Error) wrongNode() bool {
	return e.notDone() && e.Code != controllerv1.ErrorCode_ERROR_CODE_OVERLOADED &&
		e.Code != controllerv1.ErrorCode_ERROR_CODE_INVENTORY_AWAITED
}

// timedOut returns the error for a request that timed out without any effect. reasons is the result of reasonsText.
func timedOut(ctx context.Context, last error, reasons string) error {
	e := &Error{Code: controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT}
	switch {
	case last == nil && reasons != "":
		e.Message = "no active controller was found: " + reasons
	case last == nil:
		e.Message = fmt.Sprintf("no active controller was found: %v", context.Cause(ctx))
	default:
		e.Message = fmt.Sprintf("the request timed out and was not applied; last error: %v", last)
	}
	return e
}

// outcomeUnknown returns the error for a request that was sent but got no response.
func outcomeUnknown(last error) *Error {
	return &Error{
		Code:    controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN,
		Message: fmt.Sprintf("the request was sent but got no response, so it may have been applied: %v", last),
	}
}

// lastError returns the error of a call so far, given the error of its earlier attempts and that of the latest. An
// unknown outcome stays unknown, because a retry that had no effect says nothing about the attempt before it.
func lastError(earlier error, latest *Error) *Error {
	const unknown = controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN
	if CodeOf(earlier) != unknown || latest.Code == unknown {
		return latest
	}
	return &Error{
		Code:    unknown,
		Message: fmt.Sprintf("an attempt got no response, so the request may have been applied; last error: %v", latest),
	}
}

// otherCluster returns the error for a response from another cluster.
func otherCluster(addr, own, theirs string) *Error {
	return &Error{
		Code:        controllerv1.ErrorCode_ERROR_CODE_INCONSISTENT_CLUSTER_ID,
		Message:     fmt.Sprintf("%s belongs to cluster %q, but this client belongs to cluster %q", addr, theirs, own),
		foreignNode: true,
	}
}

// kafkaCodes maps the controller's own error codes to Kafka's. NOT_CONTROLLER makes clients retry, so it is used
// when the request had no effect.
var kafkaCodes = map[controllerv1.ErrorCode]*kerr.Error{
	controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN:   kerr.RequestTimedOut,
	controllerv1.ErrorCode_ERROR_CODE_LINEAGE_BEHIND:    kerr.NotController,
	controllerv1.ErrorCode_ERROR_CODE_UNFORMATTED:       kerr.NotController,
	controllerv1.ErrorCode_ERROR_CODE_FROZEN:            kerr.NotController,
	controllerv1.ErrorCode_ERROR_CODE_OVERLOADED:        kerr.NotController,
	controllerv1.ErrorCode_ERROR_CODE_INVENTORY_AWAITED: kerr.NotController,
	controllerv1.ErrorCode_ERROR_CODE_REQUEST_LATE:      kerr.NotController,
	// Retrying does not help until an operator confirms the restore.
	controllerv1.ErrorCode_ERROR_CODE_UNCONFIRMED: kerr.PolicyViolation,
}

// firstOwnCode is the first Skiff-specific controller error code. Lower codes equal Kafka's.
const firstOwnCode = 1001

// KafkaCode converts a controller error code to a Kafka code.
func KafkaCode(code controllerv1.ErrorCode) int16 {
	if own, ok := kafkaCodes[code]; ok {
		return own.Code
	}
	if code >= firstOwnCode { // added by a newer controller
		return kerr.UnknownServerError.Code
	}
	return int16(code)
}
