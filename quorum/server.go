package quorum

import (
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/rpc"
)

// serveUnformatted serves the QuorumService before init. All other services fail with UNFORMATTED.
func (n *Node) serveUnformatted() *grpc.Server {
	server := grpc.NewServer(append(rpc.ServerOptions(n.Image, n.cfg.Panics, n.authorizer), grpc.UnknownServiceHandler(answerUnformatted))...)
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
	return rpc.Refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_UNFORMATTED, "this quorum node is not initialised", "")
}

// newServer returns the gRPC server of an initialised node.
func (m *member) newServer() *grpc.Server {
	server := grpc.NewServer(rpc.ServerOptions(m.node.Image, m.cfg.Panics, m.node.authorizer)...)
	services := m.node.authorizer.Registrar(server)
	quorumv1.RegisterQuorumServiceServer(services, &service{node: m.node})
	quorumv1.RegisterRecoveryServiceServer(services, &recoveryService{node: m.node})
	quorumv1.RegisterHistoryServiceServer(services, m.history.service)
	quorumv1.RegisterHealthServiceServer(services, newHealthService(m))
	rpc.RegisterServices(services, rpc.Deps{
		Loop: m.loop, Feed: m.feed, Image: m.machine.image.Load, Node: rpcView{m}, DiskFullReason: m.space.refusal, History: m.history.log(), Observers: m.observers, Logger: m.logger.Named("rpc"),
		TokenSecret: m.cfg.Defaults.Tokens.SecretKey, LeaderVerified: m.controllerVerified, HasDiverged: m.hasDiverged, Panics: m.cfg.Panics,
		CheckLockout: m.checkLockout, BrokerName: m.node.certificates().BrokerName,
	})
	return server
}

// rpcView adapts a member to rpc.NodeView.
type rpcView struct{ m *member }

var _ rpc.NodeView = rpcView{}

// LeaderContactAge implements rpc.NodeView.
func (v rpcView) LeaderContactAge() time.Duration { return v.m.leaderContactAge() }

// ActiveController implements rpc.NodeView.
func (v rpcView) ActiveController() string { return v.m.leaderAddress() }

// Fault implements rpc.NodeView.
func (v rpcView) Fault() string {
	if f := v.m.machine.fault.Load(); f != nil {
		return f.Error()
	}
	return ""
}
