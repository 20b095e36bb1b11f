package rpc

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/history"
)

// syncedLog returns the log once it contains every applied entry.
func (s *HistoryService) syncedLog(ctx context.Context) (*history.Log, error) {
	if s.deps.Recorder == nil {
		return nil, Refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			fmt.Sprintf("node %d keeps no history: set metadata.history.retention.bytes", s.deps.NodeID), "")
	}
	ctx, cancel := context.WithTimeout(ctx, history.SyncTimeout)
	defer cancel()
	if err := s.deps.Recorder.Sync(ctx); err != nil {
		return nil, Refusal(codes.Unavailable, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR,
			fmt.Sprintf("node %d cannot write its history: %v", s.deps.NodeID, err), "")
	}
	return s.deps.Recorder.Log(), nil
}

// ImageAsOf returns the image at a past offset or time, or the current image if at is nil.
func (s *HistoryService) ImageAsOf(ctx context.Context, at *quorumv1.AsOf) (*fsm.Image, error) {
	if at == nil {
		return s.deps.Image(), nil
	}
	l, err := s.syncedLog(ctx)
	if err != nil {
		return nil, err
	}
	if newest := s.deps.Image().AppliedOffset(); at.GetMetadataOffset() > newest {
		return nil, Refusal(codes.OutOfRange, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			fmt.Sprintf("metadata offset %d does not exist yet: the newest is %d", at.GetMetadataOffset(), newest), "")
	}
	next, err := nextOffset(ctx, l, at)
	if err != nil {
		return nil, s.statusOf(err)
	}
	img, err := l.At(ctx, next)
	if err != nil {
		return nil, s.statusOf(err)
	}
	return img, nil
}

// nextOffset returns the first metadata offset after at.
func nextOffset(ctx context.Context, l *history.Log, at *quorumv1.AsOf) (int64, error) {
	if t, ok := at.GetMoment().(*quorumv1.AsOf_TimeMs); ok {
		return l.OffsetAt(ctx, t.TimeMs)
	}
	return at.GetMetadataOffset() + 1, nil
}

// statusOf converts a read error to a gRPC status with a next step for the user.
func (s *HistoryService) statusOf(err error) error {
	if errors.Is(err, history.ErrBeforeRestore) {
		return Refusal(codes.OutOfRange, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			fmt.Sprintf("node %d: %v; to see older metadata, run `skiff snapshot inspect FILE` on a snapshot from that time", s.deps.NodeID, err), "")
	}
	if errors.Is(err, history.ErrNotKept) {
		return Refusal(codes.OutOfRange, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			fmt.Sprintf("node %d: %v; ask another node, or raise metadata.history.retention.bytes", s.deps.NodeID, err), "")
	}
	return Refusal(codes.Internal, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR,
		fmt.Sprintf("the history of node %d cannot be read: %v", s.deps.NodeID, err), "")
}
