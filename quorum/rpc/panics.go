package rpc

import (
	"context"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/internal/loglimit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// panicRecovery is the interceptor that turns a handler's panic into an error. Without it, a client that retries one
// bad request would crash one quorum node after another.
type panicRecovery struct{ panics *loglimit.Panics }

func (p panicRecovery) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (resp any, err error) {
	caught := p.panics.Catch(info.FullMethod, func() error {
		resp, err = handle(ctx, req)
		return nil
	})
	if caught != nil {
		return nil, bugStatus(caught)
	}
	return resp, err
}

func (p panicRecovery) stream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) (err error) {
	caught := p.panics.Catch(info.FullMethod, func() error {
		err = handle(srv, stream)
		return nil
	})
	if caught != nil {
		return bugStatus(caught)
	}
	return err
}

// bugStatus is the status of a call whose handler panicked.
func bugStatus(err error) error {
	return statusOf(&controllerv1.Error{Code: controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR, Message: err.Error()})
}
