package rpc

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/history"
)

// Entries streams a range of the history to another node for its backfill. It holds one block in memory at a time.
func (s *HistoryService) Entries(req *quorumv1.EntriesRequest, stream grpc.ServerStreamingServer[quorumv1.EntriesResponse]) error {
	uuid, err := fsm.UUIDFromBytes(req.GetLineage().GetUuid())
	if err != nil || req.GetFrom() < 0 || req.GetNext() <= req.GetFrom() {
		return status.Errorf(codes.InvalidArgument, "invalid request: metadata offsets %d to %d of lineage %x", req.GetFrom(), req.GetNext(), req.GetLineage().GetUuid())
	}
	if f := s.deps.Fault(); f != nil {
		return Refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_FROZEN,
			fmt.Sprintf("node %d cannot serve history entries: %v", s.deps.NodeID, f), "")
	}
	release, err := s.acquire(s.senders)
	if err != nil {
		return err
	}
	defer release()
	l, err := s.syncedLog(stream.Context())
	if err != nil {
		return err
	}
	lineage := fsm.LineageID{Number: req.GetLineage().GetNumber(), UUID: uuid}
	return s.sendPieces(stream.Context(), l, lineage, req, stream)
}

func (s *HistoryService) sendPieces(ctx context.Context, l *history.Log, lineage fsm.LineageID, req *quorumv1.EntriesRequest,
	stream grpc.ServerStreamingServer[quorumv1.EntriesResponse],
) error {
	err := l.Pieces(ctx, lineage, req.GetFrom(), func(p history.Piece) error {
		if err := stream.Send(&quorumv1.EntriesResponse{Frame: p.Frame}); err != nil {
			return err
		}
		if p.Next >= req.GetNext() {
			return history.ErrStop
		}
		return nil
	})
	if err != nil {
		return s.statusOf(err)
	}
	return nil
}

// acquire takes a slot of the semaphore, or fails immediately if all are in use.
func (s *HistoryService) acquire(slots chan struct{}) (release func(), err error) {
	select {
	case slots <- struct{}{}:
		return func() { <-slots }, nil
	default:
		return nil, Refusal(codes.ResourceExhausted, controllerv1.ErrorCode_ERROR_CODE_OVERLOADED,
			fmt.Sprintf("node %d is already serving %d history requests; try again later", s.deps.NodeID, cap(slots)), "")
	}
}
