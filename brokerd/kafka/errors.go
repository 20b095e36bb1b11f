package kafka

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// This file maps Go errors to Kafka error codes. A test fails if a sentinel error of a lower package is missing here.

type errorCode struct {
	err  error
	code *kerr.Error
}

// errorCodes is searched in order, so the first match wins.
var errorCodes = []errorCode{
	{replica.ErrUnknownPartition, kerr.NotLeaderForPartition}, // the partition exists, but not on this broker
	{replica.ErrNotLeaderOrFollower, kerr.NotLeaderForPartition},
	{replica.ErrFencedLeaderEpoch, kerr.FencedLeaderEpoch},
	{replica.ErrUnknownLeaderEpoch, kerr.UnknownLeaderEpoch},
	{replica.ErrNotEnoughReplicas, kerr.NotEnoughReplicas},
	{replica.ErrNotEnoughReplicasAfterAppend, kerr.NotEnoughReplicasAfterAppend},
	{replica.ErrRequestTimedOut, kerr.RequestTimedOut},
	{replica.ErrOffsetOutOfRange, kerr.OffsetOutOfRange},
	{replica.ErrOffsetNotAvailable, kerr.OffsetNotAvailable},
	{replica.ErrNotDeletable, kerr.PolicyViolation},
	{replica.ErrMirrored, kerr.PolicyViolation},
	{replica.ErrNotMirrored, kerr.PolicyViolation},
	{replica.ErrUnconfirmed, kerr.PolicyViolation},
	{replica.ErrLeaderEpochNotAbove, kerr.NotLeaderForPartition}, // this broker rejected the leader role
	{replica.ErrStorage, kerr.KafkaStorageError},
	{replica.ErrNoSpace, kerr.KafkaStorageError}, // retriable
	{replica.ErrUnreadable, kerr.KafkaStorageError},
	{replica.ErrClosed, kerr.NotLeaderForPartition}, // shutting down; another broker takes over

	{partlog.ErrBatchTooLarge, kerr.MessageTooLarge},
	{partlog.ErrCorruptBatch, kerr.CorruptMessage},
	{partlog.ErrOutOfOrderSequence, kerr.OutOfOrderSequenceNumber},
	{partlog.ErrInvalidProducerEpoch, kerr.InvalidProducerEpoch},
	{partlog.ErrUnverified, kerr.NotEnoughReplicas}, // clients retry it without fetching metadata
	{partlog.ErrStaleVerification, kerr.NotEnoughReplicas},
	{partlog.ErrInvalidTxnState, kerr.InvalidTxnState},
	{partlog.ErrTooManyTransactions, kerr.TransactionAbortable},
	{partlog.ErrCoordinatorFenced, kerr.TransactionCoordinatorFenced},
	{partlog.ErrOffsetOutOfRange, kerr.OffsetOutOfRange},
	{partlog.ErrNonContiguous, kerr.UnknownServerError}, // occurs only in follower appends
	{partlog.ErrLeaderEpoch, kerr.NotLeaderForPartition},
	{partlog.ErrStorage, kerr.KafkaStorageError},
	{partlog.ErrNoSpace, kerr.KafkaStorageError},
	{partlog.ErrClosed, kerr.KafkaStorageError},
	{partlog.ErrIdentity, kerr.KafkaStorageError},
	{partlog.ErrUnsupportedVersion, kerr.KafkaStorageError},

	{recordbatch.ErrCorrupt, kerr.CorruptMessage},
	{recordbatch.ErrInvalidRecord, kerr.InvalidRecord},
	{recordbatch.ErrTooLarge, kerr.MessageTooLarge},
	{recordbatch.ErrUnsupportedMagic, kerr.InvalidRecord}, // as in Kafka
	{recordbatch.ErrUnsupportedCodec, kerr.UnsupportedCompressionType},
	{recordbatch.ErrInvalidTimestamp, kerr.InvalidTimestamp},
	{recordbatch.ErrExpansion, kerr.MessageTooLarge},

	{client.ErrClosed, kerr.NotController}, // shutting down; the client can try another broker
	{client.ErrChangeOverridden, kerr.InvalidRequest},

	{context.DeadlineExceeded, kerr.RequestTimedOut},
	{context.Canceled, kerr.RequestTimedOut},
}

// codeOf returns the Kafka code for an error. known is false if the error is unexpected.
func codeOf(err error) (code int16, known bool) {
	if err == nil {
		return 0, true
	}
	if refused := client.CodeOf(err); refused != controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED {
		return client.KafkaCode(refused), true
	}
	for _, e := range errorCodes {
		if errors.Is(err, e.err) {
			return e.code.Code, true
		}
	}
	if coded, ok := errors.AsType[*kerr.Error](err); ok {
		return coded.Code, true
	}
	return kerr.UnknownServerError.Code, false
}

// code returns the Kafka code for an error. It logs unexpected errors and storage errors.
func (s *Server) code(err error) int16 {
	code, known := codeOf(err)
	if !known {
		s.limited.Warn("request failed with UNKNOWN_SERVER_ERROR", "error", err)
	}
	if code == kerr.KafkaStorageError.Code ||
		client.CodeOf(err) == controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR {
		s.limited.Warn("request failed", "error", err) // clientMessage hides the details
	}
	return code
}

// detailedCodes are errors that describe the client's own records or the ISR, so the client gets their full text.
var detailedCodes = []*kerr.Error{
	kerr.MessageTooLarge, kerr.CorruptMessage, kerr.InvalidRecord, kerr.InvalidTimestamp, kerr.UnsupportedCompressionType,
	kerr.OutOfOrderSequenceNumber, kerr.InvalidProducerEpoch, kerr.NotEnoughReplicas, kerr.NotEnoughReplicasAfterAppend,
	kerr.InvalidTxnState, kerr.TransactionAbortable,
}

// internalNames removes the prefixes of Go packages and protobuf enums from a message.
var internalNames = strings.NewReplacer("partlog: ", "", "recordbatch: ", "", "ERROR_CODE_", "")

// clientMessage returns the text that a client may see for an error. Wrapped errors can contain file paths, so most
// errors are reduced to the fixed text of their sentinel.
func clientMessage(err error) string {
	var refused *client.Error
	if errors.As(err, &refused) && refused.Code != controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR {
		return internalNames.Replace(refused.Message)
	}
	for _, e := range errorCodes {
		switch {
		case !errors.Is(err, e.err):
		case slices.Contains(detailedCodes, e.code):
			return internalNames.Replace(err.Error())
		default:
			return internalNames.Replace(e.err.Error())
		}
	}
	return "internal error; see the broker's log"
}
