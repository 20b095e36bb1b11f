package rpc

import (
	"context"

	"google.golang.org/grpc/peer"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

// decision is a function of package controller.
type decision[Req, Resp any] func(*fsm.Image, *controller.Env, Req) controller.Decision[Resp]

// caller is who asks, and for how long.
type caller struct {
	cause         *metadatav1.Cause
	requestID     fsm.UUID
	timeoutMillis int64
	// allowStale is set for what brokers ask again and again: see active.Op.Prompt.
	allowStale bool
}

// do has a request decided and waits for its answer.
func do[Req, Resp any](ctx context.Context, d Deps, decide decision[Req, Resp], req Req, by caller) (Resp, error) {
	var none Resp
	if err := d.admit(); err != nil {
		return none, err
	}
	ctx, cancel := withTimeout(ctx, by.timeoutMillis)
	defer cancel()
	have := active.Do[Req, Resp]
	if by.allowStale {
		have = active.DoAllowStale[Req, Resp]
	}
	resp, _, err := have(ctx, d.Loop, decide, req, by.cause, by.requestID)
	if err != nil {
		return none, d.status(err)
	}
	return resp, nil
}

// byBroker is the cause of what a broker asks for itself. It holds the answer against the epochs that it knows.
func byBroker(ctx context.Context, kind string) caller {
	return caller{cause: &metadatav1.Cause{Principal: "broker", ClientAddress: peerAddress(ctx), RequestKind: kind}, allowStale: true}
}

// onBehalf is the cause of what is asked for somebody else: it says itself for whom.
func onBehalf(ctx context.Context, rc *controllerv1.RequestContext, kind string) (caller, error) {
	by := caller{timeoutMillis: rc.GetTimeoutMs()}
	if raw := rc.GetRequestId(); len(raw) > 0 {
		id, err := fsm.UUIDFromBytes(raw)
		if err != nil {
			return by, statusOf(&controllerv1.Error{
				Code:    controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
				Message: "request id: " + err.Error(),
			})
		}
		by.requestID = id
	}
	by.cause = &metadatav1.Cause{
		Principal:     principalOf(rc),
		ClientAddress: rc.GetCause().GetClientAddress(),
		RequestKind:   kind,
	}
	if by.cause.ClientAddress == "" {
		by.cause.ClientAddress = peerAddress(ctx)
	}
	return by, nil
}

// principalOf returns the user that a request is made for.
func principalOf(rc *controllerv1.RequestContext) string {
	if principal := rc.GetCause().GetPrincipal(); principal != "" {
		return principal
	}
	return "User:ANONYMOUS"
}

func peerAddress(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		return p.Addr.String()
	}
	return ""
}
