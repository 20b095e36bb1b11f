package quorum

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/identity"
)

type stageStream = grpc.ClientStreamingServer[quorumv1.StageSnapshotRequest, quorumv1.StageSnapshotResponse]

// StageSnapshot receives the snapshot of a restore. It does not hold Node.change during the upload, so a slow client
// cannot block shutdown.
func (s *service) StageSnapshot(stream stageStream) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	id, err := fsm.UUIDFromBytes(first.GetPlanId())
	if err != nil {
		return status.Errorf(codes.InvalidArgument, "plan id: %v", err)
	}
	want, err := identity.SnapshotFromProto(first.GetSnapshot())
	if err != nil || want == nil {
		return status.Errorf(codes.InvalidArgument, "snapshot of plan %s: %v", id, err)
	}
	refused, err := s.node.stage(stream, id.String(), *want, first.GetRecovery())
	if err != nil {
		return err
	}
	s.node.logger.Info("restore snapshot upload finished",
		"plan", id.String(), "bytes", want.SizeBytes, "digest", want.Digest, "refusal", refused)
	return stream.SendAndClose(&quorumv1.StageSnapshotResponse{Status: s.node.statusProto(), Refusal: refused})
}

// staging admits one upload at a time. A new upload cancels the previous one, whose client may have died.
type staging struct {
	slot chan struct{} // held by the running upload
	mu   sync.Mutex
	last chan struct{} // closed to cancel the latest upload; guarded by mu
}

func newStaging() staging { return staging{slot: make(chan struct{}, 1)} }

// enter cancels the previous upload and waits for it to leave. The returned channel is closed when a newer upload
// arrives.
func (s *staging) enter(ctx context.Context) (older <-chan struct{}, err error) {
	mine := make(chan struct{})
	s.mu.Lock()
	if s.last != nil {
		close(s.last)
	}
	s.last = mine
	s.mu.Unlock()
	select {
	case s.slot <- struct{}{}:
		return mine, nil
	case <-mine:
		return nil, errNewerRestore
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *staging) leave() { <-s.slot }

var errNewerRestore = status.Error(codes.Aborted,
	"upload cancelled: another restore is sending a snapshot to this node")

// stage receives the snapshot unless the node already has it.
func (n *Node) stage(stream stageStream, planID string, want identity.Snapshot, recovery bool) (refusal string, err error) {
	ctx := stream.Context()
	if recovery {
		if refusal := n.refuseIfServing(ctx); refusal != "" {
			return refusal, nil
		}
	}
	older, err := n.staging.enter(ctx)
	if err != nil {
		return "", err
	}
	defer n.staging.leave()
	needed := false
	if err := n.exclusively(ctx, func() error {
		needed, refusal = n.identity.NeedsSnapshot(planID, want, recovery)
		return nil
	}); err != nil || !needed {
		return refusal, err
	}
	// Delete a failed upload, which would otherwise use disk space until the next restore.
	defer os.Remove(filepath.Join(n.cfg.DataDir, identity.StagingFile))
	if refusal, err = n.receiveSnapshot(stream, older, want.SizeBytes); err != nil || refusal != "" {
		return refusal, err
	}
	if err = n.exclusively(ctx, func() (err error) {
		refusal, err = n.identity.AcceptSnapshot(planID, want, recovery)
		return err
	}); err != nil {
		return "", status.Errorf(codes.Internal, "store the snapshot: %v", err)
	}
	return refusal, nil
}

// receiveSnapshot writes the stream to disk and syncs it.
func (n *Node) receiveSnapshot(stream stageStream, older <-chan struct{}, size int64) (refusal string, err error) {
	path := filepath.Join(n.cfg.DataDir, identity.StagingFile)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return "", status.Errorf(codes.Internal, "receive the snapshot: %v", err)
	}
	defer f.Close()
	var got int64
	parts := receiveParts(stream)
	for {
		var part stagePart
		select {
		case part = <-parts:
		case <-older:
			return "", errNewerRestore
		case <-stream.Context().Done():
			return "", stream.Context().Err()
		}
		if errors.Is(part.err, io.EOF) {
			break
		}
		if part.err != nil {
			return "", part.err
		}
		if got += int64(len(part.data)); got > size {
			return fmt.Sprintf("the snapshot is larger than the announced %d bytes", size), nil
		}
		if _, err := f.Write(part.data); err != nil {
			return "", status.Errorf(codes.ResourceExhausted, "receive the snapshot: %v", err)
		}
	}
	if got != size {
		return fmt.Sprintf("the snapshot ended after %d of %d bytes", got, size), nil
	}
	if err := f.Sync(); err != nil {
		return "", status.Errorf(codes.Internal, "sync the snapshot: %v", err)
	}
	return "", nil
}

// stagePart is the result of one Recv.
type stagePart struct {
	data []byte
	err  error
}

// receiveParts reads the stream in a goroutine, because Recv cannot be used in a select. The goroutine ends with the
// call.
func receiveParts(stream stageStream) <-chan stagePart {
	parts := make(chan stagePart)
	go func() {
		for {
			req, err := stream.Recv()
			select {
			case parts <- stagePart{data: req.GetData(), err: err}:
			case <-stream.Context().Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return parts
}
