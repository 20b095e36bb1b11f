// Package rpc implements the gRPC services through which brokers and tools use a quorum node.
//
// A handler checks the caller's cluster id and lineage, passes the request and its decision function to package active,
// and converts the result. Heartbeats that change nothing bypass that queue and get their response from the applied
// image, so a slow decision cannot delay them.
//
// gRPC runs one goroutine for each call. A session adds one that receives heartbeats, and at most one that waits for a
// decision. A Follow stream adds one that sends, so that the handler can time out on a follower that does not read.
//
// A rejection is a gRPC status with a controller.v1.Error as its detail.
package rpc

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/principal"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/feed"
)

// Limits of the gRPC server (I20).
const (
	// MaxRequestBytes is the largest message that the server receives. It fits an inventory of many thousand
	// partitions.
	MaxRequestBytes = 8 << 20
	// MaxResponseBytes is the largest message that the server sends.
	MaxResponseBytes = 16 << 20
	// receiveWindow is the HTTP/2 flow control window. It is fixed, because gRPC's dynamic sizing sends pings, which
	// turns the two packets of a heartbeat into six.
	receiveWindow = 256 << 10
	// maxStreams limits the concurrent calls on one connection.
	maxStreams = 1024
	// maxHeaderBytes bounds the headers of a call.
	maxHeaderBytes = 16 << 10
	// handshakeTimeout bounds the HTTP/2 handshake of a connection.
	handshakeTimeout = 3 * time.Second
	// An idle connection is pinged after keepaliveAfter, and closed if the ping takes longer than keepaliveTimeout.
	keepaliveAfter   = 5 * time.Second
	keepaliveTimeout = 5 * time.Second
	// keepaliveMin is the shortest interval at which a client may ping.
	keepaliveMin = time.Second
	// defaultTimeout applies to requests without a timeout.
	defaultTimeout = 30 * time.Second
)

// NodeView is the state of the quorum node that the services need besides the image.
type NodeView interface {
	// LeaderContactAge returns the time since the last message from the Raft leader. It is 0 on the leader and negative
	// before the first message.
	LeaderContactAge() time.Duration
	// ActiveController is the host:port of the active controller, "" if it is not known.
	ActiveController() string
	// Fault returns why the image cannot be trusted, or "" if it can.
	Fault() string
}

// Deps are the dependencies of the services.
type Deps struct {
	Loop *active.Loop
	Feed *feed.Feed
	// Image returns the applied image, nil before the node has one.
	Image func() *fsm.Image
	Node  NodeView
	// Observers records every heartbeat. It may be nil.
	Observers *Observers
	// DiskFullReason returns an error message while the quorum's disks are nearly full, and "" otherwise. It may be
	// nil.
	DiskFullReason func() string
	// LeaderVerified returns the latest time at which this node was certainly the active controller, or zero. It may be
	// nil.
	LeaderVerified func() time.Time
	// HasDiverged reports whether a follower has applied other entries than this node. It is called when the node has
	// reached the follower's offset. It may be nil.
	HasDiverged func(context.Context, *controllerv1.FollowRequest) bool
	// CheckLockout returns an error if a denial covers a running member of the quorum. It may be nil.
	CheckLockout func(context.Context, principal.DenyList) error
	// BrokerName is [controller.Certificates.BrokerName]. If it is set, CheckLockout must be set too.
	BrokerName func(id int32) string
	// TokenSecret is delegation.token.secret.key.
	TokenSecret fsm.Secret
	// Logger may be nil.
	Logger hclog.Logger
	// Panics receives panics of the goroutines that handlers start. If it is nil, they go to Logger.
	Panics *loglimit.Panics
}

// RegisterServices adds the four services to a server that was made with ServerOptions.
func RegisterServices(s grpc.ServiceRegistrar, d Deps) {
	if d.Logger == nil {
		d.Logger = hclog.NewNullLogger()
	}
	if d.Panics == nil {
		d.Panics = loglimit.NewPanics(d.Logger)
	}
	controllerv1.RegisterBrokerServiceServer(s, &brokerService{
		Deps: d, heartbeats: newLockedCoalescer(),
		reports: make(chan struct{}, maxReports),
	})
	controllerv1.RegisterAdminServiceServer(s, &adminService{Deps: d, planning: make(chan struct{}, 1)})
	controllerv1.RegisterSecurityServiceServer(s, &securityService{Deps: d})
	controllerv1.RegisterMirrorServiceServer(s, &mirrorService{Deps: d})
	controllerv1.RegisterMetadataServiceServer(s, &metadataService{
		Deps: d, slots: make(chan struct{}, maxFollowers), forPublic: newPublicService(d),
	})
}

// ServerOptions returns the limits and interceptors for every gRPC server of a quorum node. While image returns nil,
// the node is not initialised and the caller's cluster id is not checked.
func ServerOptions(image func() *fsm.Image, reporter *loglimit.Panics, auth Authorizer) []grpc.ServerOption {
	id, protect := identity{image: image}, panicRecovery{panics: reporter}
	return []grpc.ServerOption{
		grpc.MaxRecvMsgSize(MaxRequestBytes),
		grpc.MaxSendMsgSize(MaxResponseBytes),
		grpc.StaticStreamWindowSize(receiveWindow),
		grpc.StaticConnWindowSize(receiveWindow),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveAfter, Timeout: keepaliveTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveMin, PermitWithoutStream: true}),
		grpc.InTapHandle(countCall),
		grpc.ChainUnaryInterceptor(protect.unary, auth.unary, id.unary),
		grpc.ChainStreamInterceptor(protect.stream, auth.stream, id.stream),
	}
}

// admit returns an error if this node is frozen or not initialised.
func (d Deps) admit() error {
	if fault := d.Node.Fault(); fault != "" {
		return d.refuse(controllerv1.ErrorCode_ERROR_CODE_FROZEN, "this node cannot serve requests: %s", fault)
	}
	// Leadership is not checked here, because the loop queues requests while its claim is in flight.
	if d.Image() == nil {
		return d.refuse(controllerv1.ErrorCode_ERROR_CODE_UNFORMATTED, "this node has not been initialised")
	}
	return nil
}

// withTimeout applies the request's timeout, capped at active.MaxOpTime, or defaultTimeout if it has none.
func withTimeout(ctx context.Context, millis int64) (context.Context, context.CancelFunc) {
	timeout := defaultTimeout
	if millis > 0 {
		timeout = min(time.Duration(min(millis, active.MaxOpTime.Milliseconds()))*time.Millisecond, active.MaxOpTime)
	}
	return context.WithTimeout(ctx, timeout)
}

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
