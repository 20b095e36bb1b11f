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
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// maxInventoryPart is the number of replicas in one message of a report. It keeps messages below the server's
	// limit.
	maxInventoryPart = 10_000
	// maxQuickInventory is the largest report, in replicas, to which attemptTimeout applies.
	maxQuickInventory = 20_000
)

// ReportInventory sends the complete list of a broker's logs, including strays, and replaces its previous report.
// metadataOffset is the broker's next metadata offset at the time when it listed the logs. It must be after the
// broker's registration, because until then the broker may still have appended to them.
//
// The controller keeps the report only in memory, so the broker must report again after each new claim.
// STALE_BROKER_EPOCH means that the broker must register again. INVALID_REQUEST means that the report is malformed or
// was made too early.
func (c *Client) ReportInventory(ctx context.Context, brokerID int32, brokerEpoch, metadataOffset int64, replicas []*controllerv1.ReplicaInventory) error {
	// A large report can take longer than attemptTimeout, so it is sent without that timeout and the caller retries it.
	return c.call(ctx, len(replicas) <= maxQuickInventory, func(ctx context.Context, conn *grpc.ClientConn) error {
		stream, err := controllerv1.NewBrokerServiceClient(conn).ReportInventory(ctx)
		if err != nil {
			return err
		}
		rest := replicas
		for first := true; first || len(rest) > 0; first = false {
			n := min(len(rest), maxInventoryPart)
			part := &controllerv1.ReportInventoryRequest{
				BrokerId: brokerID, BrokerEpoch: brokerEpoch, MetadataOffset: metadataOffset, Replicas: rest[:n],
			}
			if stream.Send(part) != nil {
				break // CloseAndRecv has the server's reason
			}
			rest = rest[n:]
		}
		_, err = stream.CloseAndRecv()
		return err
	})
}

// ConfirmLineage ends the read-only phase after a restore. It is idempotent.
func (c *Client) ConfirmLineage(ctx context.Context, req *controllerv1.ConfirmLineageRequest) (*controllerv1.ConfirmLineageResponse, error) {
	return invoke(ctx, c, services.ConfirmLineage, req, idempotent)
}

// ListAwaiting lists the partitions whose election waits for inventories, and the elections that were forced without
// them.
func (c *Client) ListAwaiting(ctx context.Context, req *controllerv1.ListAwaitingRequest) (*controllerv1.ListAwaitingResponse, error) {
	return invoke(ctx, c, services.ListAwaiting, req, idempotent)
}

// ElectAwaiting elects leaders without waiting for missing inventories. It is not retried after OUTCOME_UNKNOWN.
func (c *Client) ElectAwaiting(ctx context.Context, req *controllerv1.ElectAwaitingRequest) (*controllerv1.ElectAwaitingResponse, error) {
	return invoke(ctx, c, services.ElectAwaiting, req, notIdempotent)
}

// ListStrays lists the topics that have stray replicas on brokers.
func (c *Client) ListStrays(ctx context.Context, req *controllerv1.ListStraysRequest) (*controllerv1.ListStraysResponse, error) {
	return invoke(ctx, c, services.ListStrays, req, idempotent)
}

// UndeleteTopic recreates a topic from its stray replicas. It is not retried after OUTCOME_UNKNOWN.
func (c *Client) UndeleteTopic(ctx context.Context, req *controllerv1.UndeleteTopicRequest) (*controllerv1.UndeleteTopicResponse, error) {
	return invoke(ctx, c, services.UndeleteTopic, req, notIdempotent)
}

// Diagnose returns what the active controller holds in memory about a topic or a broker.
func (c *Client) Diagnose(ctx context.Context, req *controllerv1.DiagnoseRequest) (*controllerv1.DiagnoseResponse, error) {
	return invoke(ctx, c, services.Diagnose, req, idempotent)
}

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
			c.cfg.Logger.Error("the quorum has lost committed metadata",
				"address", addr, "reason", reason, "fix", "keep this broker running, and run `skiff doctor`")
		}
	}
	// The reports must continue during a long upload. Otherwise they expire, and a quorum that was rolled back resumes.
	if resp.GetUpload() && c.uploading.CompareAndSwap(false, true) {
		c.cfg.Logger.Info("sending the metadata to a quorum recovery",
			"address", addr, "metadata_offset", img.AppliedOffset())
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
