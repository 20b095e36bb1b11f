package rpc

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/history"
)

// Bounds of one answer (I20).
const (
	// historyReadersMax is how many requests are read for at a time: each folds entries anew.
	historyReadersMax = 2
	// historySendersMax is how many nodes are given entries at a time; nothing is folded for them.
	historySendersMax = 4
	// historyEventsMax and historyBytesMax bound the events of an answer; the newest are kept.
	historyEventsMax = 10_000
	historyBytesMax  = 16 << 20
	// historyChangesMax bounds the changes of one event: the loss of a broker changes every partition that it led.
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

// HistoryService answers out of the node's own history.
type HistoryService struct {
	quorumv1.UnimplementedHistoryServiceServer
	deps HistoryDeps
	// readers and givers hold one token for each request.
	readers, senders chan struct{}
}

// NewHistoryService returns the service for one node.
func NewHistoryService(deps HistoryDeps) *HistoryService {
	return &HistoryService{deps: deps, readers: make(chan struct{}, historyReadersMax), senders: make(chan struct{}, historySendersMax)}
}

// History reads from the moment that is asked for to the end, and sends the newest events of those that are asked for.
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

// historyQuery gathers the newest events of a request.
type historyQuery struct {
	filter      history.Filter
	from, until int64 // metadata offsets; until is the next one
	newest      int

	events  []*quorumv1.HistoryEvent // oldest first
	bytes   int
	leftOut int64
	known   bool // see HistoryEnd
	gaps    []*quorumv1.HistoryGap

	first, last *fsm.Image // before the first entry that was looked at, and after the last; nil if there was none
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
			a.from-- // the record at the offset itself is the first one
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

// boundary is the metadata offset behind a moment; a time before the history begins is its beginning.
func boundary(ctx context.Context, l *history.Log, at *quorumv1.AsOf) (int64, error) {
	next, err := nextOffset(ctx, l, at)
	if errors.Is(err, history.ErrNotKept) {
		return 0, nil
	}
	return next, err
}

func filterOf(req *quorumv1.HistoryRequest) history.Filter {
	f := history.Filter{Topic: req.GetTopic(), Partition: -1, Brokers: req.GetBrokerIds(), Registrations: req.GetRegistrations()}
	if req.PartitionId != nil {
		f.Partition = req.GetPartitionId()
	}
	if req.BrokerId != nil {
		f.Brokers = append(f.Brokers, req.GetBrokerId())
	}
	return f
}

// visit takes the events of an entry.
func (a *historyQuery) visit(before, after *fsm.Image, e *controllerv1.EntryApplied) error {
	if before.NextOffset() >= a.until {
		return history.ErrStop
	}
	if a.first == nil {
		a.first = before
	}
	if a.last == nil || a.last.NextOffset() != before.NextOffset() {
		a.known = a.known || a.filter.ExistsIn(before) // the beginning, or the far side of a hole
	}
	a.last = after
	events, err := history.Events(before, e, a.filter)
	if err != nil {
		return err
	}
	for _, event := range events {
		if n := len(event.GetChanges()); n > historyChangesMax {
			event.Changes, event.ChangesLeftOut = event.GetChanges()[:historyChangesMax], int32(n-historyChangesMax) //nolint:gosec // at most a batch
		}
		a.add(event)
	}
	return nil
}

// add keeps an event, and drops the oldest beyond the bounds.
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

// findGaps names the holes within what was asked for.
func (a *historyQuery) findGaps(l *history.Log, reason func(history.Hole) string) {
	for _, h := range l.Holes() {
		if from, next := max(h.From, a.from), min(h.Next, a.until); from < next {
			a.gaps = append(a.gaps, &quorumv1.HistoryGap{From: from, Next: next, Reason: reason(h)})
		}
	}
}

// send sends events and gaps as they follow one another.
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

// end says what was looked at.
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
	if a.until < end.GetNextMetadataOffset() { // else it was looked at to the end, where a segment may have no entry yet
		end.NextMetadataOffset, end.NextTimeMs = a.last.NextOffset(), a.last.LastBatchTimeMs()
	}
	return end
}
