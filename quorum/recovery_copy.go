package quorum

import (
	"bufio"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

type downloadStream = grpc.ServerStreamingServer[quorumv1.DownloadCopyResponse]

// DownloadCopy sends the metadata on this node's disk, or a broker's. SaveSnapshot would miss entries, because a
// restarted node applies its log only when it has a leader.
func (s *recoveryService) DownloadCopy(req *quorumv1.DownloadCopyRequest, stream downloadStream) error {
	release, err := s.node.acquireSave(stream.Context())
	if err != nil {
		return err
	}
	defer release()
	save := &snapshotSave{sent: make(chan error, 1)}
	out := bufio.NewWriterSize(downloadWriter{stream, save}, savePieceBytes)
	go func() {
		save.sent <- s.node.cfg.Panics.Catch("DownloadCopy", func() error {
			if err := s.node.writeCopy(stream.Context(), req, out); err != nil {
				return err
			}
			return out.Flush()
		})
	}()
	return save.await(stream.Context())
}

func (n *Node) writeCopy(ctx context.Context, req *quorumv1.DownloadCopyRequest, to io.Writer) error {
	if _, ok := req.GetSource().(*quorumv1.DownloadCopyRequest_BrokerId); ok {
		return n.relays.receive(ctx, req.GetBrokerId(), to)
	}
	img, err := raftstore.ReadImageAt(n.cfg.DataDir, req.GetNextMetadataOffset())
	if err != nil {
		return status.Errorf(codes.FailedPrecondition, "read the disk: %v", err)
	}
	return fsm.WriteSnapshot(img, to)
}

// acquireSave waits for a slot in n.saves. Each download or inspection keeps a whole image in memory, so few may run.
func (n *Node) acquireSave(ctx context.Context) (release func(), err error) {
	select {
	case n.saves <- struct{}{}:
		return func() { <-n.saves }, nil
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

// downloadWriter writes to a DownloadCopy stream, and counts the bytes for the stall timeout of save.
type downloadWriter struct {
	stream downloadStream
	save   *snapshotSave
}

// Write sends p in chunks.
func (w downloadWriter) Write(p []byte) (n int, err error) {
	for chunk := range slices.Chunk(p, savePieceBytes) {
		if err := w.stream.Send(&quorumv1.DownloadCopyResponse{Data: chunk}); err != nil {
			return n, err
		}
		w.save.bytes.Add(int64(len(chunk)))
		n += len(chunk)
	}
	return n, nil
}

// UploadCopy passes a broker's image to the DownloadCopy call that is waiting for it.
func (s *recoveryService) UploadCopy(stream grpc.ClientStreamingServer[quorumv1.UploadCopyRequest, quorumv1.UploadCopyResponse]) error {
	part, err := stream.Recv()
	if err != nil {
		return err
	}
	to := s.node.relays.remove(func(r relay) bool { return r.brokerID == part.GetBrokerId() })
	if to == nil {
		return status.Errorf(codes.FailedPrecondition, "no recovery is waiting for the metadata of broker %d", part.GetBrokerId())
	}
	for err == nil {
		if _, err = to.Write(part.GetData()); err == nil {
			part, err = stream.Recv()
		}
	}
	to.CloseWithError(err)
	if !errors.Is(err, io.EOF) {
		return err
	}
	return stream.SendAndClose(&quorumv1.UploadCopyResponse{})
}

// uploadTimeout is how long a broker may take to start its upload.
const uploadTimeout = 15 * time.Second

// relays connects downloads to the uploads of brokers. The quorum never calls a broker, so a download waits until the
// broker's next report. It is safe for concurrent use, and savesMax limits its size.
type relays struct {
	mu      sync.Mutex
	waiting []relay // guarded by mu
}

type relay struct {
	brokerID int32
	pipe     *io.PipeWriter
}

// receive copies the next upload of a broker.
func (r *relays) receive(ctx context.Context, brokerID int32, to io.Writer) error {
	from, pipe := io.Pipe()
	defer from.Close()
	r.mu.Lock()
	r.waiting = append(r.waiting, relay{brokerID, pipe})
	r.mu.Unlock()
	own := func(o relay) bool { return o.pipe == pipe }
	defer r.remove(own)
	timer := time.AfterFunc(uploadTimeout, func() {
		if r.remove(own) != nil {
			pipe.CloseWithError(status.Errorf(codes.DeadlineExceeded, "broker %d did not send its metadata within %s", brokerID, uploadTimeout))
		}
	})
	defer timer.Stop()
	stop := context.AfterFunc(ctx, func() { pipe.CloseWithError(ctx.Err()) })
	defer stop()
	_, err := io.Copy(to, from)
	return err
}

func (r *relays) isWaiting(brokerID int32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.waiting, func(o relay) bool { return o.brokerID == brokerID })
}

// remove removes the first matching relay and returns its pipe, or nil.
func (r *relays) remove(match func(relay) bool) *io.PipeWriter {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.waiting, match)
	if i < 0 {
		return nil
	}
	pipe := r.waiting[i].pipe
	r.waiting = slices.Delete(r.waiting, i, i+1)
	return pipe
}
