package quorum

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/rpc"
)

// Limits of SaveSnapshot (I20). Each call holds one chunk and a reference to an image.
const (
	// savePieceBytes is the size of one chunk.
	savePieceBytes = 256 << 10
	// savesMax limits concurrent calls.
	savesMax = 4
	// saveStall is how long a receiver may go without reading.
	saveStall = 30 * time.Second
)

// SaveSnapshot streams the current image, or a past one from the history. A follower may lag, so the first message
// states the metadata offset.
func (s *service) SaveSnapshot(req *quorumv1.SaveSnapshotRequest, stream grpc.ServerStreamingServer[quorumv1.SaveSnapshotResponse]) error {
	m := s.node.member.Load()
	if m == nil {
		return answerUnformatted(nil, nil)
	}
	return m.sendImage(stream.Context(), s.node.saves, req.GetAsOf(), func(img *fsm.Image, save *snapshotSave) error {
		begin := &quorumv1.SaveSnapshotBegin{
			NodeId: m.local.self.NodeID, ClusterId: img.ClusterID(), Lineage: img.Lineage().ID.Proto(),
			NextMetadataOffset: img.NextOffset(), Partitions: int64(img.NumPartitions()),
		}
		if err := stream.Send(&quorumv1.SaveSnapshotResponse{Kind: &quorumv1.SaveSnapshotResponse_Begin{Begin: begin}}); err != nil {
			return err
		}
		err := save.write(img, func(piece []byte) error {
			return stream.Send(&quorumv1.SaveSnapshotResponse{Kind: &quorumv1.SaveSnapshotResponse_Data{Data: piece}})
		})
		if err != nil {
			return err
		}
		end := &quorumv1.SaveSnapshotEnd{SizeBytes: save.bytes.Load()}
		return stream.Send(&quorumv1.SaveSnapshotResponse{Kind: &quorumv1.SaveSnapshotResponse_End{End: end}})
	})
}

// imageSender is the type of member.sendImage.
type imageSender func(ctx context.Context, slots chan struct{}, asOf *quorumv1.AsOf, send func(*fsm.Image, *snapshotSave) error) error

// sendImage calls send with the image at asOf. slots limits the concurrent calls.
func (m *member) sendImage(ctx context.Context, slots chan struct{}, asOf *quorumv1.AsOf, send func(*fsm.Image, *snapshotSave) error) error {
	if f := m.machine.fault.Load(); f != nil {
		return rpc.Refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_FROZEN,
			fmt.Sprintf("node %d cannot save a snapshot because its metadata is faulty: %v",
				m.local.self.NodeID, f), m.peers.leaderAddress())
	}
	if m.feed.Image() == nil {
		return rpc.Refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_UNFORMATTED,
			fmt.Sprintf("node %d is joining the quorum and has no metadata yet", m.local.self.NodeID), m.peers.leaderAddress())
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	default:
		return rpc.Refusal(codes.ResourceExhausted, controllerv1.ErrorCode_ERROR_CODE_OVERLOADED,
			fmt.Sprintf("node %d is already sending %d snapshots; try again later", m.local.self.NodeID, cap(slots)), "")
	}
	img, err := m.history.service.ImageAsOf(ctx, asOf)
	if err != nil {
		return err
	}
	save := &snapshotSave{sent: make(chan error, 1)}
	go func() { save.sent <- m.local.cfg.Panics.Catch("SaveSnapshot", func() error { return send(img, save) }) }()
	return save.await(ctx)
}

// snapshotSave sends a snapshot from a separate goroutine, so that the handler can time out. gRPC's Send blocks
// indefinitely if the peer stops reading.
type snapshotSave struct {
	// sendPiece sends one chunk. It encodes the message before it returns, so the buffer may be used again.
	sendPiece func([]byte) error
	// sent receives the result. It has capacity 1, so the sender never blocks.
	sent chan error
	// bytes counts the data passed to gRPC.
	bytes atomic.Int64
}

// await waits until the snapshot is sent or the receiver stalls.
func (s *snapshotSave) await(ctx context.Context) error {
	ticker := time.NewTicker(saveStall)
	defer ticker.Stop()
	for last := int64(-1); ; {
		select {
		case err := <-s.sent:
			return err
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		case <-ticker.C:
			now := s.bytes.Load()
			if now == last {
				return status.Errorf(codes.ResourceExhausted, "the receiver did not read for %s", saveStall)
			}
			last = now
		}
	}
}

// write passes the snapshot of img to sendPiece.
func (s *snapshotSave) write(img *fsm.Image, sendPiece func([]byte) error) error {
	s.sendPiece = sendPiece
	pieces := bufio.NewWriterSize(s, savePieceBytes)
	if err := errors.Join(fsm.WriteSnapshot(img, pieces), pieces.Flush()); err != nil {
		return status.Errorf(codes.Aborted, "%v", err)
	}
	return nil
}

// Write sends p in chunks. It has to split p, because bufio.Writer passes large writes straight through.
func (s *snapshotSave) Write(p []byte) (int, error) {
	written := 0
	for len(p) > 0 {
		n := min(len(p), savePieceBytes)
		if err := s.sendPiece(p[:n]); err != nil {
			return written, err
		}
		s.bytes.Add(int64(n))
		p, written = p[n:], written+n
	}
	return written, nil
}
