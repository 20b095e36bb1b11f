package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/stats"
)

// Settings of the connections.
const (
	// maxMessageBytes is the largest message that the client receives. Entries and snapshot chunks are much smaller.
	maxMessageBytes = 16 << 20
	// receiveWindow is the HTTP/2 flow control window; package rpc explains why it is fixed. A larger window hides a
	// slow follower for longer, and a smaller one limits throughput over long distances.
	receiveWindow = 128 << 10
	// connectTimeout bounds one attempt to connect.
	connectTimeout = 2 * time.Second
	// keepaliveAfter is how long a connection with a stream may be silent before it is pinged.
	keepaliveAfter   = 10 * time.Second
	keepaliveTimeout = 5 * time.Second
)

// pool keeps one connection for each address.
type pool struct {
	dial    func(context.Context, string) (net.Conn, error)
	options []grpc.DialOption

	// mu guards conns, which is nil after close.
	mu    sync.Mutex
	conns map[string]*grpc.ClientConn
}

func newPool(dial func(context.Context, string) (net.Conn, error), unary grpc.UnaryClientInterceptor, stream grpc.StreamClientInterceptor) *pool {
	return &pool{
		dial:  dial,
		conns: map[string]*grpc.ClientConn{},
		options: []grpc.DialOption{
			grpc.WithTransportCredentials(insecure.NewCredentials()), // dial adds TLS
			grpc.WithNoProxy(),
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff:           grpcbackoff.Config{BaseDelay: backoffMin, Multiplier: 1.6, Jitter: 0.2, MaxDelay: backoffMax},
				MinConnectTimeout: connectTimeout,
			}),
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveAfter, Timeout: keepaliveTimeout}),
			grpc.WithStaticStreamWindowSize(receiveWindow),
			grpc.WithStaticConnWindowSize(receiveWindow),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
			grpc.WithChainUnaryInterceptor(unary),
			grpc.WithChainStreamInterceptor(stream),
			grpc.WithStatsHandler(sentMarker{}),
			grpc.WithDisableServiceConfig(),
			grpc.WithDisableRetry(),
		},
	}
}

// get returns the connection to an address.
func (p *pool) get(addr string) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns == nil {
		return nil, ErrClosed
	}
	if conn, ok := p.conns[addr]; ok {
		return conn, nil
	}
	conn, err := grpc.NewClient("passthrough:///"+addr, slices.Concat(p.options, DialOptions(p.dial))...)
	if err != nil {
		return nil, fmt.Errorf("client: connection to %s: %w", addr, err)
	}
	p.conns[addr] = conn
	return conn, nil
}

func (p *pool) close() error {
	p.mu.Lock()
	conns := p.conns
	p.conns = nil
	p.mu.Unlock()
	var errs []error
	for _, conn := range conns {
		errs = append(errs, conn.Close())
	}
	return errors.Join(errs...)
}

// attempt is one call to one node.
type attempt struct {
	// sent is set once the request is written to a connection. From then on the node may have received it.
	sent atomic.Bool
}

type attemptKey struct{}

// withAttempt returns a context through which sentMarker finds the attempt.
func withAttempt(ctx context.Context) (context.Context, *attempt) {
	a := &attempt{}
	return context.WithValue(ctx, attemptKey{}, a), a
}

// sentMarker sets attempt.sent. It is a stats.Handler, because gRPC's errors do not say whether the request was sent.
type sentMarker struct{}

var _ stats.Handler = sentMarker{}

// TagRPC implements stats.Handler.
func (sentMarker) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

// HandleRPC implements stats.Handler.
func (sentMarker) HandleRPC(ctx context.Context, s stats.RPCStats) {
	if _, ok := s.(*stats.OutPayload); !ok {
		return
	}
	if a, ok := ctx.Value(attemptKey{}).(*attempt); ok {
		a.sent.Store(true)
	}
}

// TagConn implements stats.Handler.
func (sentMarker) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

// HandleConn implements stats.Handler.
func (sentMarker) HandleConn(context.Context, stats.ConnStats) {}
