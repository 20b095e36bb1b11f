package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// Keys of the gRPC metadata. They must match those in package rpc, which brokers may not import.
const (
	clusterIDKey = "skiff-cluster-id"
	lineageKey   = "skiff-lineage"
	// sessionKey is in the header of a session that was accepted.
	sessionKey = "skiff-session"
)

// maxAddresses limits the configured and discovered addresses of a client (I20).
const maxAddresses = 64

// Config configures a Client.
type Config struct {
	// Controllers holds host:port of at least one quorum node.
	Controllers []string
	// ClusterID is the caller's cluster. If it is empty, the first response sets it.
	ClusterID string
	// Lineage returns the lineage of the caller's metadata, or zero if it has none yet. It may be nil.
	Lineage func() fsm.LineageID
	// Dial connects to an address; nil means TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// TLS has the CAs and the caller's certificate. It is nil for a plaintext quorum.
	TLS *tlsfiles.Store
	// StopOnCertificate makes a refused or missing certificate a denial, which ends a call. A node keeps trying instead.
	StopOnCertificate bool
	// Logger may be nil.
	Logger hclog.Logger
}

// Client is a client of the quorum. It is safe for concurrent use.
type Client struct {
	cfg  Config
	pool *pool
	// life is cancelled by Close.
	life context.Context //nolint:containedctx // the client's searches outlive the calls that begin them
	stop context.CancelFunc
	// uploading is set while an upload of ReportPosition runs. rollbackLog rate-limits its log line about a rollback.
	uploading   atomic.Bool
	rollbackLog loglimit.Limiter

	// mu guards the following.
	mu        sync.Mutex
	clusterID string
	// active is the cached address of the active controller, or "".
	active string
	// known holds the configured addresses, followed by the discovered ones.
	known []string
	// searching is the search in progress, or nil.
	searching *search
	// reasons records for each address why it is not the active controller. setReason bounds its size.
	reasons map[string]string
}

// New returns a client. It connects on first use.
func New(cfg Config) (*Client, error) {
	if len(cfg.Controllers) == 0 || len(cfg.Controllers) > maxAddresses {
		return nil, fmt.Errorf("client: %d controllers given, want 1 to %d", len(cfg.Controllers), maxAddresses)
	}
	for _, addr := range cfg.Controllers {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return nil, fmt.Errorf("client: controller %q: %w", addr, err)
		}
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	c := &Client{cfg: cfg, clusterID: cfg.ClusterID, known: slices.Clone(cfg.Controllers), reasons: map[string]string{}}
	c.life, c.stop = context.WithCancel(context.Background())
	c.pool = newPool(cfg.TLS.QuorumDialer(cfg.Dial, tlsfiles.ProtocolGRPC), c.unary, c.stream)
	return c, nil
}

// Close cancels all calls and streams.
func (c *Client) Close() error {
	c.stop()
	return c.pool.close()
}

// ClusterID returns the cluster id, or "" if it is not known yet.
func (c *Client) ClusterID() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clusterID
}

// SetClusterID sets [Config.ClusterID], for a caller that has found it with [Client.AnyClusterStatus]. It must precede
// all other calls.
func (c *Client) SetClusterID(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clusterID = id
}

// ActiveController returns the cached address of the active controller, or "".
func (c *Client) ActiveController() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.active
}

// addresses returns a copy of the known addresses.
func (c *Client) addresses() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.known)
}

// addAddress adds a discovered address and passes it to a running search. At the limit it evicts the oldest discovered
// address.
func (c *Client) addAddress(addr string) {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.known, addr) {
		given := len(c.cfg.Controllers)
		if len(c.known) >= maxAddresses {
			if given == maxAddresses {
				return
			}
			c.known = slices.Delete(c.known, given, given+1)
		}
		c.known = append(c.known, addr)
	}
	if c.searching != nil {
		c.searching.hint(addr)
	}
}

// callMetadata returns the metadata that every call carries.
func (c *Client) callMetadata() []string {
	var pairs []string
	if id := c.ClusterID(); id != "" {
		pairs = append(pairs, clusterIDKey, id)
	}
	if c.cfg.Lineage != nil {
		if l := c.cfg.Lineage(); !l.IsZero() {
			pairs = append(pairs, lineageKey, l.String())
		}
	}
	return pairs
}

// checkHeader returns an error if the node belongs to another cluster. A client without a cluster id adopts the node's.
func (c *Client) checkHeader(addr string, header metadata.MD) error {
	values := header.Get(clusterIDKey)
	if len(values) == 0 || values[0] == "" {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.clusterID == "" {
		c.clusterID = values[0]
	}
	if c.clusterID != values[0] {
		return otherCluster(addr, c.clusterID, values[0])
	}
	return nil
}

// anyCluster is a call option that turns off the comparison of cluster ids.
type anyCluster struct{ grpc.EmptyCallOption }

// unary is the interceptor that sends the cluster id and lineage and checks the response header.
func (c *Client) unary(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if slices.Contains(opts, grpc.CallOption(anyCluster{})) {
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	var header metadata.MD
	err := invoke(metadata.AppendToOutgoingContext(ctx, c.callMetadata()...),
		method, req, reply, conn, append(opts, grpc.Header(&header))...)
	if mismatch := c.checkHeader(conn.CanonicalTarget(), header); mismatch != nil {
		return errors.Join(mismatch, err)
	}
	return err
}

// stream is the interceptor that sends the cluster id and lineage. The code that opens a stream must call checkHeader.
func (c *Client) stream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn,
	method string, open grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return open(metadata.AppendToOutgoingContext(ctx, c.callMetadata()...), desc, conn, method, opts...)
}
