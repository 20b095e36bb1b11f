package rpc

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/loglimit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/feed"
	"github.com/skiffmq/skiff/quorum/history"
)

// Bounds of the edge (I20).
const (
	// MaxRequestBytes bounds a message that is received: a registration with the inventory of many thousand partitions
	// fits.
	MaxRequestBytes = 8 << 20
	// MaxResponseBytes bounds a message that is sent.
	MaxResponseBytes = 16 << 20
	// receiveWindow is how much a client may send before it hears that it arrived. gRPC would look for the best one by a ping
	// with whatever arrives: with a fixed one a heartbeat and its answer are two packets instead of six.
	receiveWindow = 256 << 10
	// maxStreams bounds the calls at a time on one connection.
	maxStreams = 1024
	// maxHeaderBytes bounds the headers of a call.
	maxHeaderBytes = 16 << 10
	// handshakeTimeout bounds the HTTP/2 handshake of a connection.
	handshakeTimeout = 3 * time.Second
	// keepaliveAfter is how long a connection may be silent before it is pinged, keepaliveTimeout how long the answer
	// may take: a peer that is cut off is noticed by then.
	keepaliveAfter   = 5 * time.Second
	keepaliveTimeout = 5 * time.Second
	// keepaliveMin is the shortest pause between the pings of a client.
	keepaliveMin = time.Second
	// defaultTimeout bounds a request whose caller names no deadline.
	defaultTimeout = 30 * time.Second
)

// NodeView is what the edge needs to know of the node besides its image.
type NodeView interface {
	// LeaderContactAge is the time since the node last heard from the Raft leader: 0 on the leader itself, negative if
	// it never did.
	LeaderContactAge() time.Duration
	// ActiveController is the host:port of the active controller, "" if it is not known.
	ActiveController() string
	// Fault tells why the image is frozen or alarmed, "" if it is sound.
	Fault() string
}

// Deps are the parts of the node that the edge stands on.
type Deps struct {
	Loop *active.Loop
	Feed *feed.Feed
	// Image returns the applied image, nil before the node has one.
	Image func() *fsm.Image
	Node  NodeView
	// History of the node, for followers that are behind the feed; nil if it keeps none.
	History *history.Log
	// Observers is told of every heartbeat; nil if nobody asks.
	Observers *Observers
	// DiskFullReason tells why nothing is taken that needs room on the disk, "" if it is; nil if it always is.
	DiskFullReason func() string
	// TokenSecret is delegation.token.secret.key.
	TokenSecret fsm.Secret
	// Logger; nil discards.
	Logger hclog.Logger
	// Panics of the goroutines that a call starts; nil logs them with Logger.
	Panics *loglimit.Panics
}

// RegisterServices adds the four services to a server that was made with ServerOptions.
func RegisterServices(s *grpc.Server, d Deps) {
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
	controllerv1.RegisterAdminServiceServer(s, &adminService{Deps: d})
	controllerv1.RegisterSecurityServiceServer(s, &securityService{Deps: d})
	controllerv1.RegisterMetadataServiceServer(s, &metadataService{Deps: d, slots: make(chan struct{}, maxFollowers), historyReaders: make(chan struct{}, pastReadersMax)})
}

// ServerOptions are the bounds of the edge, the recovery from panics, and the check of the caller's cluster. They suit every
// service of a quorum node: image returns nil on a node that is not initialised, and then no caller is checked.
func ServerOptions(image func() *fsm.Image, reporter *loglimit.Panics) []grpc.ServerOption {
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
		grpc.ChainUnaryInterceptor(protect.unary, id.unary),
		grpc.ChainStreamInterceptor(protect.stream, id.stream),
	}
}

// admit says whether requests for the active controller are served here now.
func (d Deps) admit() error {
	if fault := d.Node.Fault(); fault != "" {
		return d.refuse(controllerv1.ErrorCode_ERROR_CODE_FROZEN, "this node serves nobody: %s", fault)
	}
	// A loop that is about to open its claim queues requests itself, so only the image is asked here.
	if d.Image() == nil {
		return d.refuse(controllerv1.ErrorCode_ERROR_CODE_UNFORMATTED, "this node has not been initialised")
	}
	return nil
}

// withTimeout gives a request its deadline: the caller's own, the one it names, or the default.
func withTimeout(ctx context.Context, millis int64) (context.Context, context.CancelFunc) {
	timeout := defaultTimeout
	if millis > 0 {
		timeout = min(time.Duration(min(millis, active.MaxOpTime.Milliseconds()))*time.Millisecond, active.MaxOpTime)
	}
	return context.WithTimeout(ctx, timeout)
}
