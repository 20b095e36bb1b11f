package rpc

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/history"
)

// Limits of the history service (I20).
const (
	// historyReadersMax limits concurrent History calls. They are expensive, because each replays entries.
	historyReadersMax = 2
	// historySendersMax limits concurrent Entries calls, which only copy blocks.
	historySendersMax = 4
	// historyEventsMax and historyBytesMax limit a response. The oldest events are dropped first.
	historyEventsMax = 10_000
	historyBytesMax  = 16 << 20
	// historyChangesMax limits the changes in one event. Fencing a broker, for example, changes all of its partitions.
	historyChangesMax = 1000
)

// HistoryDeps connects a HistoryService to its node.
type HistoryDeps struct {
	NodeID int32
	// Recorder is nil if the node keeps no history.
	Recorder *history.Recorder
	// Image returns the node's current image.
	Image func() *fsm.Image
	// Fault returns why the image cannot be trusted, or nil.
	Fault func() error
	// HoleReason explains why a hole has not been filled.
	HoleReason func(history.Hole) string
}

// HistoryService serves the node's local metadata history over gRPC.
type HistoryService struct {
	quorumv1.UnimplementedHistoryServiceServer
	deps HistoryDeps
	// These are separate semaphores, so that operators' queries cannot starve backfill, and consoles neither of them.
	readers, senders, replays chan struct{}
}

// NewHistoryService returns the service for one node.
func NewHistoryService(deps HistoryDeps) *HistoryService {
	return &HistoryService{
		deps: deps, readers: make(chan struct{}, historyReadersMax),
		senders: make(chan struct{}, historySendersMax), replays: make(chan struct{}, historyReadersMax),
	}
}

// History streams the newest events that match the request.
func (s *HistoryService) History(req *quorumv1.HistoryRequest, stream grpc.ServerStreamingServer[quorumv1.HistoryResponse]) error {
	release, err := s.acquire(s.readers)
	if err != nil {
		return err
	}
	defer release()
	ctx := stream.Context()
	l, err := s.syncedLog(ctx)
	if err != nil {
		return err
	}
	a, err := newHistoryQuery(ctx, l, req)
	if err != nil {
		return s.statusOf(err)
	}
	if err := l.Walk(ctx, a.from, a.visit); err != nil {
		return s.statusOf(err)
	}
	a.known = a.known || a.filter.ExistsIn(s.deps.Image())
	a.findGaps(l, s.deps.HoleReason)
	return a.send(s.deps.NodeID, l, stream)
}

// historyQuery collects the response to one History call.
type historyQuery struct {
	filter      history.Filter
	from, until int64 // the metadata offsets [from, until)
	newest      int

	events  []*quorumv1.HistoryEvent // oldest first
	bytes   int
	leftOut int64
	known   bool // the filter's topic or broker existed at some point
	gaps    []*quorumv1.HistoryGap

	first, last *fsm.Image // images before and after the visited entries; nil if there were none
}

func newHistoryQuery(ctx context.Context, l *history.Log, req *quorumv1.HistoryRequest) (*historyQuery, error) {
	a := &historyQuery{until: 1<<63 - 1, newest: historyEventsMax, filter: filterOf(req)}
	if n := int(req.GetNewest()); n > 0 {
		a.newest = min(n, a.newest)
	}
	if at := req.GetFrom(); at != nil {
		next, err := boundary(ctx, l, at)
		if err != nil {
			return nil, err
		}
		if a.from = next; at.GetTimeMs() == 0 {
			a.from-- // the requested offset is inclusive
		}
	}
	if at := req.GetUntil(); at != nil {
		next, err := boundary(ctx, l, at)
		if err != nil {
			return nil, err
		}
		a.until = next
	}
	return a, nil
}

// boundary is like nextOffset, but returns 0 for a time before the history starts.
func boundary(ctx context.Context, l *history.Log, at *quorumv1.AsOf) (int64, error) {
	next, err := nextOffset(ctx, l, at)
	if errors.Is(err, history.ErrNotKept) {
		return 0, nil
	}
	return next, err
}

func filterOf(req *quorumv1.HistoryRequest) history.Filter {
	f := history.Filter{
		Topic: req.GetTopic(), Partition: -1, Brokers: req.GetBrokerIds(), Registrations: req.GetRegistrations(),
		Security: req.GetSecurity(), Principal: req.GetPrincipal(),
	}
	if req.PartitionId != nil {
		f.Partition = req.GetPartitionId()
	}
	if req.BrokerId != nil {
		f.Brokers = append(f.Brokers, req.GetBrokerId())
	}
	return f
}

// visit collects the events of one entry.
func (a *historyQuery) visit(before, after *fsm.Image, e *controllerv1.EntryApplied) error {
	if before.NextOffset() >= a.until {
		return history.ErrStop
	}
	if a.first == nil {
		a.first = before
	}
	if a.last == nil || a.last.NextOffset() != before.NextOffset() {
		a.known = a.known || a.filter.ExistsIn(before) // first entry overall, or first after a hole
	}
	a.last = after
	events, err := history.Events(before, e, a.filter)
	if err != nil {
		return err
	}
	for _, event := range events {
		if event.GetNextMetadataOffset() <= a.from || event.GetMetadataOffset() >= a.until {
			continue // the range starts or ends inside this entry
		}
		if n := len(event.GetChanges()); n > historyChangesMax {
			event.Changes, event.ChangesLeftOut = event.GetChanges()[:historyChangesMax], int32(n-historyChangesMax) //nolint:gosec // at most a batch
		}
		a.add(event)
	}
	return nil
}

// add appends an event and drops the oldest ones if a limit is exceeded.
func (a *historyQuery) add(event *quorumv1.HistoryEvent) {
	a.known = true
	a.events = append(a.events, event)
	a.bytes += proto.Size(event)
	for len(a.events) > 1 && (len(a.events) > a.newest || a.bytes > historyBytesMax) {
		a.bytes -= proto.Size(a.events[0])
		a.events = a.events[1:]
		a.leftOut++
	}
}

// findGaps collects the holes in the requested range.
func (a *historyQuery) findGaps(l *history.Log, reason func(history.Hole) string) {
	for _, h := range l.Holes() {
		if from, next := max(h.From, a.from), min(h.Next, a.until); from < next {
			a.gaps = append(a.gaps, &quorumv1.HistoryGap{From: from, Next: next, Reason: reason(h)})
		}
	}
}

// send streams events and gaps in offset order.
func (a *historyQuery) send(node int32, l *history.Log, stream grpc.ServerStreamingServer[quorumv1.HistoryResponse]) error {
	gaps := a.gaps
	sendGaps := func(before int64) error {
		for ; len(gaps) > 0 && gaps[0].GetFrom() < before; gaps = gaps[1:] {
			if err := stream.Send(&quorumv1.HistoryResponse{Kind: &quorumv1.HistoryResponse_Gap{Gap: gaps[0]}}); err != nil {
				return err
			}
		}
		return nil
	}
	for _, event := range a.events {
		if err := sendGaps(event.GetMetadataOffset()); err != nil {
			return err
		}
		if err := stream.Send(&quorumv1.HistoryResponse{Kind: &quorumv1.HistoryResponse_Event{Event: event}}); err != nil {
			return err
		}
	}
	if err := sendGaps(1<<63 - 1); err != nil {
		return err
	}
	return stream.Send(&quorumv1.HistoryResponse{Kind: &quorumv1.HistoryResponse_End{End: a.end(node, l.Spans())}})
}

// end returns the final message, which states the range that was searched.
func (a *historyQuery) end(node int32, spans []history.Span) *quorumv1.HistoryEnd {
	end := &quorumv1.HistoryEnd{NodeId: node, LeftOut: a.leftOut, Known: a.known}
	if len(spans) > 0 {
		first, last := spans[0], spans[len(spans)-1]
		end.FirstMetadataOffset, end.NextMetadataOffset, end.NextTimeMs = first.First, last.Next, last.LastMs
		end.FromMetadataOffset, end.FromTimeMs = last.Next, last.LastMs
	}
	if a.first == nil {
		return end
	}
	end.FromMetadataOffset, end.FromTimeMs = a.first.NextOffset(), a.first.LastBatchTimeMs()
	if a.until < end.GetNextMetadataOffset() { // otherwise keep the log's end: its last segment may be empty
		end.NextMetadataOffset, end.NextTimeMs = a.last.NextOffset(), a.last.LastBatchTimeMs()
	}
	return end
}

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
			fmt.Sprintf("node %d: %v; to see older metadata, run `skiff snapshot inspect FILE` on a snapshot from that time",
				s.deps.NodeID, err), "")
	}
	if errors.Is(err, history.ErrNotKept) {
		return Refusal(codes.OutOfRange, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			fmt.Sprintf("node %d: %v; ask another node, or raise metadata.history.retention.bytes", s.deps.NodeID, err), "")
	}
	return Refusal(codes.Internal, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR,
		fmt.Sprintf("the history of node %d cannot be read: %v", s.deps.NodeID, err), "")
}

// Entries streams a range of the history to another node for its backfill. It holds one block in memory at a time.
func (s *HistoryService) Entries(req *quorumv1.EntriesRequest, stream grpc.ServerStreamingServer[quorumv1.EntriesResponse]) error {
	uuid, err := fsm.UUIDFromBytes(req.GetLineage().GetUuid())
	if err != nil || req.GetFrom() < 0 || req.GetNext() <= req.GetFrom() {
		return status.Errorf(codes.InvalidArgument, "invalid request: metadata offsets %d to %d of lineage %x",
			req.GetFrom(), req.GetNext(), req.GetLineage().GetUuid())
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
