package client

import (
	"bufio"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// uploadPartBytes is the size of one message of an upload.
	uploadPartBytes = 256 << 10
	// uploadStall is how long a node may take to accept one message.
	uploadStall = 30 * time.Second
)

// ReportPosition sends a broker's position to every known quorum node, and starts an upload of img if one asks for it.
// It only logs errors, because the caller repeats it while the quorum is down.
func (c *Client) ReportPosition(ctx context.Context, position *quorumv1.BrokerPosition, img *fsm.Image) {
	ctx, cancel := c.withLifetime(ctx)
	defer cancel()
	var all sync.WaitGroup
	for _, addr := range c.addresses() {
		all.Go(func() {
			if err := c.reportTo(ctx, addr, position, img); err != nil {
				c.cfg.Logger.Trace("position report failed", "address", addr, "error", err)
			}
		})
	}
	all.Wait()
}

func (c *Client) reportTo(ctx context.Context, addr string, position *quorumv1.BrokerPosition, img *fsm.Image) error {
	conn, err := c.pool.get(addr)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	node := quorumv1.NewRecoveryServiceClient(conn)
	// Waiting for the connection delivers the report as soon as a node starts, which is usually before its election.
	resp, err := node.ReportPosition(ctx, &quorumv1.ReportPositionRequest{Position: position}, grpc.WaitForReady(true))
	if err != nil {
		return err
	}
	if reason := resp.GetRolledBack(); reason != "" {
		if _, due := c.rollbackLog.Allow("rollback"); due {
			c.cfg.Logger.Error("the quorum has lost committed metadata", "address", addr, "reason", reason, "fix", "keep this broker running, and run `skiff doctor`")
		}
	}
	// The reports must continue during a long upload. Otherwise they expire, and a quorum that was rolled back resumes.
	if resp.GetUpload() && c.uploading.CompareAndSwap(false, true) {
		c.cfg.Logger.Info("sending the metadata to a quorum recovery", "address", addr, "metadata_offset", img.AppliedOffset())
		go func() {
			defer c.uploading.Store(false)
			if err := uploadCopy(c.life, node, position.GetBrokerId(), img); err != nil && c.life.Err() == nil {
				c.cfg.Logger.Warn("could not send the metadata to a quorum recovery", "address", addr, "error", err)
			}
		}()
	}
	return nil
}

func uploadCopy(ctx context.Context, node quorumv1.RecoveryServiceClient, brokerID int32, img *fsm.Image) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watch := time.AfterFunc(uploadStall, cancel)
	defer watch.Stop()
	stream, err := node.UploadCopy(ctx)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(uploadWriter{stream, brokerID, watch}, uploadPartBytes)
	if err := errors.Join(fsm.WriteSnapshot(img, out), out.Flush()); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	_, err = stream.CloseAndRecv() // after io.EOF this returns the node's error
	return err
}

// uploadWriter writes to an UploadCopy stream.
type uploadWriter struct {
	stream   quorumv1.RecoveryService_UploadCopyClient
	brokerID int32
	watch    *time.Timer
}

// Write sends p in parts.
func (w uploadWriter) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(p, uploadPartBytes) {
		if err := w.stream.Send(&quorumv1.UploadCopyRequest{BrokerId: w.brokerID, Data: part}); err != nil {
			return n, err
		}
		w.watch.Reset(uploadStall)
		n += len(part)
	}
	return n, nil
}
