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
	server := grpc.NewServer(rpc.ServerOptions(m.node.Image, m.local.cfg.Panics, m.node.authorizer)...)
	services := m.node.authorizer.Registrar(server)
	quorumv1.RegisterQuorumServiceServer(services, &service{node: m.node})
	quorumv1.RegisterRecoveryServiceServer(services, &recoveryService{node: m.node})
	quorumv1.RegisterHistoryServiceServer(services, m.history.service)
	quorumv1.RegisterHealthServiceServer(services, newHealthService(m.machine.image.Load, m.sendImage))
	rpc.RegisterServices(services, rpc.Deps{
		Loop: m.loop, Feed: m.feed, Image: m.machine.image.Load, Node: rpcView{m.raft, m.machine, m.peers},
		DiskFullReason: m.space.refusal, Observers: m.observers, Logger: m.local.logger.Named("rpc"),
		TokenSecret: m.local.cfg.Defaults.Tokens.SecretKey, LeaderVerified: m.controllerVerified, HasDiverged: m.rollback.hasDiverged, Panics: m.local.cfg.Panics,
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
