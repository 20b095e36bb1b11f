package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// pollInterval is the delay between retries of unreachable nodes.
const pollInterval = 250 * time.Millisecond

// nodes is a pool of lazy connections, keyed by address.
type nodes struct {
	opts  Options
	mu    sync.Mutex
	conns map[string]*grpc.ClientConn // guarded by mu
}

func (n *nodes) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, conn := range n.conns {
		conn.Close()
	}
	n.conns = nil
}

func (n *nodes) client(address string) (quorumv1.QuorumServiceClient, error) {
	conn, err := n.conn(address)
	return quorumv1.NewQuorumServiceClient(conn), err
}

func (n *nodes) conn(address string) (*grpc.ClientConn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if conn, ok := n.conns[address]; ok {
		return conn, nil
	}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		// Nodes often start together with init. gRPC's default backoff of 1 s to 2 min would find them late.
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: n.opts.AttemptTimeout,
		}),
	}
	options = append(options, client.DialOptions(n.opts.TLS.QuorumDialer(n.opts.Dial, tlsfiles.ProtocolGRPC))...)
	conn, err := grpc.NewClient("passthrough:///"+address, options...)
	if err != nil {
		return nil, err
	}
	if n.conns == nil {
		n.conns = map[string]*grpc.ClientConn{}
	}
	n.conns[address] = conn
	return conn, nil
}

// call sends one request with the default timeout.
func call[R any](ctx context.Context, n *nodes, address string, do func(context.Context, quorumv1.QuorumServiceClient) (R, error)) (R, error) {
	return callWithin(ctx, n, n.opts.AttemptTimeout, address, do)
}

// callWithin sends one request with the given timeout.
func callWithin[R any](ctx context.Context, n *nodes, timeout time.Duration, address string,
	do func(context.Context, quorumv1.QuorumServiceClient) (R, error),
) (R, error) {
	var none R
	client, err := n.client(address)
	if err != nil {
		return none, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return do(ctx, client)
}

// status returns one node's status.
func (n *nodes) status(ctx context.Context, address string) (*quorumv1.StatusResponse, error) {
	return call(ctx, n,
		address, func(ctx context.Context, c quorumv1.QuorumServiceClient) (*quorumv1.StatusResponse, error) {
			return c.Status(ctx, &quorumv1.StatusRequest{})
		})
}

// awaitStatuses retries until every node has returned its status.
// If ctx is done first, the error lists the missing nodes.
func (n *nodes) awaitStatuses(ctx context.Context, addresses []string) ([]*quorumv1.StatusResponse, error) {
	answers, reported := make([]*quorumv1.StatusResponse, len(addresses)), ""
	for {
		errs := n.pollStatuses(ctx, addresses, answers)
		if i := slices.IndexFunc(errs, func(err error) bool { return status.Code(err) == codes.PermissionDenied }); i >= 0 {
			return nil, fmt.Errorf("%s: %s", addresses[i], client.Reason(errs[i]))
		}
		waiting := describeWaiting(addresses, errs)
		if waiting == "" {
			return answers, nil
		}
		if waiting != reported {
			n.opts.Progress(waiting)
			reported = waiting
		}
		if !sleep.For(ctx, pollInterval) {
			return nil, errors.Join(fmt.Errorf("%s", waiting), ctx.Err())
		}
	}
}

// pollStatuses concurrently fetches the statuses that are still missing.
func (n *nodes) pollStatuses(ctx context.Context, addresses []string, answers []*quorumv1.StatusResponse) []error {
	errs := make([]error, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		if answers[i] == nil {
			wg.Go(func() { answers[i], errs[i] = n.status(ctx, address) })
		}
	}
	wg.Wait()
	return errs
}

// describeWaiting lists the failed nodes, or returns "".
func describeWaiting(addresses []string, errs []error) string {
	var tried []string
	for i, err := range errs {
		if err != nil {
			tried = append(tried, fmt.Sprintf("%s: %s", addresses[i], client.Reason(err)))
		}
	}
	if len(tried) == 0 {
		return ""
	}
	return fmt.Sprintf("waiting for %d of %d nodes: %s", len(tried), len(addresses), strings.Join(tried, "; "))
}

// recoveryClient returns a client of the RecoveryService at address.
func (n *nodes) recoveryClient(address string) (quorumv1.RecoveryServiceClient, error) {
	conn, err := n.conn(address)
	return quorumv1.NewRecoveryServiceClient(conn), err
}

// inspect calls Inspect. With disk, the node reads its whole Raft store.
func (n *nodes) inspect(ctx context.Context, address string, disk bool) (*quorumv1.InspectResponse, error) {
	node, err := n.recoveryClient(address)
	if err != nil {
		return nil, err
	}
	timeout := n.opts.AttemptTimeout
	if disk {
		timeout = stageStall
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return node.Inspect(ctx, &quorumv1.InspectRequest{Disk: disk}, grpc.MaxCallRecvMsgSize(inspectBytesMax))
}

// inspectBytesMax is the largest response that a node sends.
const inspectBytesMax = 16 << 20

func inspectFailed(address string, err error) error {
	return fmt.Errorf("inspect the node at %s: %w", address, err)
}

// download reads a copy of the metadata, and validates its checksums, digest and invariants.
func (n *nodes) download(ctx context.Context, address string, req *quorumv1.DownloadCopyRequest) (*fsm.Image, error) {
	node, err := n.recoveryClient(address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := node.DownloadCopy(ctx, req)
	if err != nil {
		return nil, err
	}
	return fsm.ReadSnapshot(&downloadReader{stream: stream})
}

// downloadReader reads from a DownloadCopy stream.
type downloadReader struct {
	stream quorumv1.RecoveryService_DownloadCopyClient
	unread []byte
}

// Read implements io.Reader.
func (r *downloadReader) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		part, err := r.stream.Recv()
		if err != nil {
			return 0, err
		}
		r.unread = part.GetData()
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}
