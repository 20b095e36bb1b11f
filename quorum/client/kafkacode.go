package client

import (
	"github.com/twmb/franz-go/pkg/kerr"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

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
