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

// Entries sends what this node has of a span, for the history of another node. It folds nothing, and holds one piece at a time.
func (s *HistoryService) Entries(req *quorumv1.EntriesRequest, stream grpc.ServerStreamingServer[quorumv1.EntriesResponse]) error {
	uuid, err := fsm.UUIDFromBytes(req.GetLineage().GetUuid())
	if err != nil || req.GetFrom() < 0 || req.GetNext() <= req.GetFrom() {
		return status.Errorf(codes.InvalidArgument, "entries from metadata offset %d to %d of lineage %x", req.GetFrom(), req.GetNext(), req.GetLineage().GetUuid())
	}
	if f := s.deps.Fault(); f != nil {
		return Refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_FROZEN,
			fmt.Sprintf("node %d gives no entries: %v", s.deps.NodeID, f), "")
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

// acquire takes one of those that read the history; release gives it back.
func (s *HistoryService) acquire(among chan struct{}) (release func(), err error) {
	select {
	case among <- struct{}{}:
		return func() { <-among }, nil
	default:
		return nil, Refusal(codes.ResourceExhausted, controllerv1.ErrorCode_ERROR_CODE_OVERLOADED,
			fmt.Sprintf("node %d reads its history for %d callers already", s.deps.NodeID, cap(among)), "")
	}
}
