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

// decision is the signature of the decision functions in package controller.
type decision[Req, Resp any] func(*fsm.Image, *controller.Env, Req) controller.Decision[Resp]

// caller describes the origin and the options of a request.
type caller struct {
	cause         *metadatav1.Cause
	requestID     fsm.UUID
	timeoutMillis int64
	// allowStale selects [active.DoAllowStale].
	allowStale bool
}

// do submits a request to the active controller and waits for the response.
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

// byBroker describes a request that a broker makes for itself. Stale responses are allowed, because the broker checks
// them against the epochs that it knows.
func byBroker(ctx context.Context, kind string) caller {
	return caller{cause: &metadatav1.Cause{Principal: "broker", ClientAddress: peerAddress(ctx), RequestKind: kind}, allowStale: true}
}

// onBehalf describes a request that a broker or tool makes for a user.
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
