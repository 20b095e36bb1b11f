package active

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync/atomic"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// Op is a request to the active controller. It receives exactly one Outcome.
type Op struct {
	// kind names the request in logs.
	kind string
	// key matches a retry with its first attempt; zero if the request cannot be matched.
	key opKey
	// cause and requestID go into the batches.
	cause     *metadatav1.Cause
	requestID fsm.UUID
	// decide is nil for a barrier.
	decide func(*fsm.Image, *controller.Env) untypedDecision
	// size is the encoded size of the request. It counts toward MaxQueuedBytes.
	size int
	// internal marks a request that the Core made itself. Its outcome goes to callback, which may be nil.
	internal bool
	callback func(Outcome)
	// allowStale is set by AllowStale.
	allowStale bool

	// state resolves the race between the Core, which acquires the request, and a caller that times out and withdraws
	// it. Only a caller that wins this race knows that the request had no effect.
	state atomic.Int32
	// done receives the outcome. Invariant: capacity 1, one send.
	done chan Outcome
}

// Values of Op.state.
const (
	opQueued int32 = iota
	opAcquired
	opWithdrawn
)

// opKey identifies a request across retries.
type opKey struct {
	id  fsm.UUID
	req reflect.Type
}

// Outcome is the result of a request.
type Outcome struct {
	// Reply is the decision's response, or nil if Err is set.
	Reply any
	// Image is set only for a barrier.
	Image *fsm.Image
	// MetadataOffset is the last offset that the decision read or wrote. A broker waits for this offset before it
	// responds, so that its client can read its own write.
	MetadataOffset int64
	// Err is a *controller.Refusal.
	Err error
}

// untypedDecision is a controller.Decision without the type parameter, so that one queue can hold all kinds of request.
type untypedDecision struct {
	batches []*metadatav1.Batch
	reply   any
	refused *controller.Refusal
	// update applies the decision to the soft state; it may be nil.
	update func(*controller.SoftState)
}

func untyped[Resp any](d controller.Decision[Resp]) untypedDecision {
	return untypedDecision{batches: d.Batches, reply: d.Reply, refused: d.Refused, update: d.Update}
}

// NewOp returns an Op that calls decide with req. The caller must not modify req afterwards.
func NewOp[Req, Resp any](
	decide func(*fsm.Image, *controller.Env, Req) controller.Decision[Resp],
	req Req, cause *metadatav1.Cause, requestID fsm.UUID,
) *Op {
	op := &Op{
		kind:      fmt.Sprintf("%T", req),
		cause:     cause,
		requestID: requestID,
		done:      make(chan Outcome, 1),
		decide: func(img *fsm.Image, env *controller.Env) untypedDecision {
			return untyped(decide(img, env, req))
		},
	}
	if cause.GetRequestKind() != "" {
		op.kind = cause.GetRequestKind()
	}
	if !requestID.IsZero() {
		op.key = opKey{id: requestID, req: reflect.TypeFor[Req]()}
	}
	if m, ok := any(req).(proto.Message); ok {
		op.size = proto.Size(m)
	}
	return op
}

// AllowStale skips the leadership proof if the request writes nothing. A deposed controller may then respond from
// outdated state. That is acceptable if the caller repeats the request soon or checks the response against its own
// epochs, as brokers do for heartbeats and ISR changes.
func (op *Op) AllowStale() *Op {
	op.allowStale = true
	return op
}

// NewBarrier returns a request for a linearizable read; see [Loop.Barrier].
func NewBarrier() *Op {
	return &Op{kind: "barrier", done: make(chan Outcome, 1)}
}

// acquire reserves the request for a decision. It returns false if the caller has withdrawn it.
func (op *Op) acquire() bool { return op.state.CompareAndSwap(opQueued, opAcquired) }

// withdraw cancels the request. It returns false if the Core has already acquired it.
func (op *Op) withdraw() bool { return op.state.CompareAndSwap(opQueued, opWithdrawn) }

// Deliver carries out a [Respond] effect. It never blocks.
func (op *Op) Deliver(out Outcome) {
	select {
	case op.done <- out:
	default: // already answered
	}
}

// Do decides a request on the tip. It returns the response and its metadata offset once everything that the decision
// read or wrote is committed and applied on this node (I4). Do is linearizable, also for requests that are rejected or
// change nothing.
//
// Errors have the type *controller.Refusal. After NOT_CONTROLLER or OVERLOADED the request had no effect and can be
// retried. After OUTCOME_UNKNOWN it may have taken effect, or may do so later. Within one claim, a retry with the same
// request id receives the response of the first attempt.
func Do[Req, Resp any](
	ctx context.Context, l *Loop,
	decide func(*fsm.Image, *controller.Env, Req) controller.Decision[Resp],
	req Req, cause *metadatav1.Cause, requestID fsm.UUID,
) (Resp, int64, error) {
	return await[Resp](ctx, l, NewOp(decide, req, cause, requestID))
}

// DoAllowStale is like Do, but a response that changes nothing may be outdated; see [Op.AllowStale].
func DoAllowStale[Req, Resp any](
	ctx context.Context, l *Loop,
	decide func(*fsm.Image, *controller.Env, Req) controller.Decision[Resp],
	req Req, cause *metadatav1.Cause, requestID fsm.UUID,
) (Resp, int64, error) {
	return await[Resp](ctx, l, NewOp(decide, req, cause, requestID).AllowStale())
}

// await runs a request and converts its reply to Resp.
func await[Resp any](ctx context.Context, l *Loop, op *Op) (Resp, int64, error) {
	var none Resp
	out := l.run(ctx, op)
	if out.Err != nil {
		return none, 0, out.Err
	}
	reply, ok := out.Reply.(Resp)
	if !ok {
		return none, 0, refuse(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR, "unexpected response type %T",
			out.Reply)
	}
	return reply, out.MetadataOffset, nil
}

// Barrier returns an image that contains everything that was committed before the call: a linearizable read. Calls that
// wait at the same time share one entry.
func (l *Loop) Barrier(ctx context.Context) (*fsm.Image, error) {
	out := l.run(ctx, NewBarrier())
	return out.Image, out.Err
}

// run submits the request and waits for its outcome, or for the caller's deadline.
//
// After the deadline it checks op.done once more. If both channels were ready, select may have picked the deadline
// although the outcome is known.
func (l *Loop) run(ctx context.Context, op *Op) Outcome {
	ctx, cancel := context.WithTimeout(ctx, MaxOpTime)
	defer cancel()
	if err := l.submit(op); err != nil {
		return Outcome{Err: err}
	}
	select {
	case out := <-op.done:
		return out
	case <-ctx.Done():
	}
	l.box.post(OpDeadline{Op: op})
	if op.withdraw() {
		return Outcome{Err: refuse(controllerv1.ErrorCode_ERROR_CODE_OVERLOADED,
			"%s timed out in the controller's queue and was not applied", op.kind)}
	}
	select {
	case out := <-op.done:
		return out
	default:
		return Outcome{Err: unknownOutcome(op.kind, "the request timed out while waiting for the commit")}
	}
}

// withMetadataOffset sets the field metadata_offset of reply, if it has that field and the decision left it empty.
func withMetadataOffset(reply any, offset int64) {
	m, ok := reply.(proto.Message)
	if !ok || !m.ProtoReflect().IsValid() {
		return
	}
	f := m.ProtoReflect().Descriptor().Fields().ByName("metadata_offset")
	if f == nil || f.Kind() != protoreflect.Int64Kind || m.ProtoReflect().Has(f) {
		return
	}
	m.ProtoReflect().Set(f, protoreflect.ValueOfInt64(offset))
}

func refuse(code controllerv1.ErrorCode, format string, args ...any) *controller.Refusal {
	return &controller.Refusal{Code: code, Message: fmt.Sprintf(format, args...)}
}

// notDone returns the error for a request that had no effect and is safe to retry.
func notDone(kind, why string) *controller.Refusal {
	return refuse(controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER, "%s was not applied: %s", kind, why)
}

// unknownOutcome returns the error for a request that may or may not take effect.
func unknownOutcome(kind, why string) *controller.Refusal {
	return refuse(controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN, "outcome of %s is unknown: %s", kind, why)
}

// IsRefused reports whether err is a refusal with this code.
func IsRefused(err error, code controllerv1.ErrorCode) bool {
	var r *controller.Refusal
	return errors.As(err, &r) && r.Code == code
}
