package quorum

import (
	"context"
	"errors"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/rpc"
	"github.com/skiffmq/skiff/quorum/transport"
)

// ServeRefusal serves the port of a node that refuses to run, until ctx is done. It takes ownership of the listener.
// Raft connections are closed, and every call fails with the refusal.
//
// Status fails too. A response without a plan would look like an empty node, and init, replace or recover could then
// conclude that its disk is lost.
func ServeRefusal(ctx context.Context, cfg Config, listener net.Listener, refusal *quorumv1.NodeRefusal) error {
	cfg = cfg.withDefaults()
	response, err := status.Newf(codes.Unavailable, "node %d refuses to run: %s", cfg.NodeID, refusal.GetCause()).WithDetails(refusal)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	noImage := func() *fsm.Image { return nil }
	authorizer := rpc.NewAuthorizer(cfg.TLS, cfg.Access, noImage, cfg.Logger)
	mux := transport.NewMux(listener, cfg.Logger.Named("mux"))
	mux.UseTLS(cfg.TLS, authorizer.Audit())
	refuse := grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error { return response.Err() })
	server := grpc.NewServer(append(rpc.ServerOptions(noImage, cfg.Panics, authorizer), refuse)...)
	calls, failed := mux.GRPC(), make(chan error, 2)
	go func() { failed <- server.Serve(calls) }()
	go func() { failed <- mux.Serve() }()
	select {
	case <-ctx.Done():
	case err = <-failed:
	}
	server.Stop()
	return errors.Join(err, ignoreClosed(mux.Close()))
}
