package bootstrap

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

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
