package quorum

import (
	"context"
	"errors"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/rpc"
	"github.com/skiffmq/skiff/quorum/transport"
)

// serveUnformatted serves the QuorumService before init. All other services fail with UNFORMATTED.
func (n *Node) serveUnformatted() *grpc.Server {
	server := grpc.NewServer(append(rpc.ServerOptions(n.Image, n.cfg.Panics, n.authorizer),
		grpc.UnknownServiceHandler(answerUnformatted))...)
	services := n.authorizer.Registrar(server)
	quorumv1.RegisterQuorumServiceServer(services, &service{node: n})
	quorumv1.RegisterRecoveryServiceServer(services, &recoveryService{node: n})
	listener := n.mux.GRPC()
	n.wg.Go(func() {
		if err := server.Serve(listener); err != nil {
			n.logger.Error("gRPC server failed before init", "error", err)
		}
	})
	return server
}

func answerUnformatted(any, grpc.ServerStream) error {
	return rpc.Refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_UNFORMATTED,
		"this quorum node is not initialised", "")
}

// newServer returns the gRPC server of an initialised node.
func (m *member) newServer() *grpc.Server {
	server := grpc.NewServer(rpc.ServerOptions(m.node.Image, m.local.cfg.Panics, m.node.authorizer)...)
	services := m.node.authorizer.Registrar(server)
	quorumv1.RegisterQuorumServiceServer(services, &service{node: m.node})
	quorumv1.RegisterRecoveryServiceServer(services, &recoveryService{node: m.node})
	quorumv1.RegisterHistoryServiceServer(services, m.history.service)
	quorumv1.RegisterHealthServiceServer(services, newHealthService(m.machine.image.Load, m.sendImage))
	rpc.RegisterServices(services, rpc.Deps{
		Loop: m.loop, Feed: m.feed, Image: m.machine.image.Load, Node: rpcView{m.raft, m.machine, m.peers},
		DiskFullReason: m.space.refusal, Observers: m.observers, Logger: m.local.logger.Named("rpc"),
		TokenSecret: m.local.cfg.Defaults.Tokens.SecretKey, LeaderVerified: m.controllerVerified,
		HasDiverged: m.rollback.hasDiverged, Panics: m.local.cfg.Panics,
		CheckLockout: m.checkLockout, BrokerName: m.node.certificates().BrokerName,
	})
	return server
}

// rpcView implements rpc.NodeView.
type rpcView struct {
	raft    *raftNode
	machine *stateMachine
	peers   *peers
}

var _ rpc.NodeView = rpcView{}

// LeaderContactAge implements rpc.NodeView.
func (v rpcView) LeaderContactAge() time.Duration { return v.raft.leaderContactAge() }

// ActiveController implements rpc.NodeView.
func (v rpcView) ActiveController() string { return v.peers.leaderAddress() }

// Fault implements rpc.NodeView.
func (v rpcView) Fault() string {
	if f := v.machine.fault.Load(); f != nil {
		return f.Error()
	}
	return ""
}

// ServeRefusal serves the port of a node that refuses to run, until ctx is done. It takes ownership of the listener.
// Raft connections are closed, and every call fails with the refusal.
//
// Status fails too. A response without a plan would look like an empty node, and init, replace or recover could then
// conclude that its disk is lost.
func ServeRefusal(ctx context.Context, cfg Config, listener net.Listener, refusal *quorumv1.NodeRefusal) error {
	cfg = cfg.withDefaults()
	response, err := status.Newf(codes.Unavailable, "node %d refuses to run: %s",
		cfg.NodeID, refusal.GetCause()).WithDetails(refusal)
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
