package quorum

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/history"
)

const (
	// historyDir is the directory of the history in the node's.
	historyDir = "history"
	// historySyncTimeout is how long a snapshot, or a reader, waits for the history to be written.
	historySyncTimeout = 10 * time.Second
	// historyPatience is how many times the log may become larger than it is when a snapshot is due, while snapshots wait for
	// the history.
	historyPatience = 4
)

// HistoryConfig bounds the history that a node keeps.
type HistoryConfig struct {
	// MaxBytes of it; 0 for the default, negative for none.
	MaxBytes int64
	// MaxAge of it; 0 for the default.
	MaxAge time.Duration
}

// HistoryStatus is what a node's history has at one moment.
type HistoryStatus struct {
	// First is the metadata offset of its first entry, Next the one behind the last that readers see.
	First, Next int64
	// Holes between them that no other node has filled yet.
	Holes []history.Hole
	// Fault is why it is not written at present, nil if it is.
	Fault error
}

func (m *member) historyStatus() *HistoryStatus {
	if m.history == nil {
		return nil
	}
	s := &HistoryStatus{Holes: m.history.Log().Holes(), Fault: m.history.Fault()}
	if spans := m.history.Log().Spans(); len(spans) > 0 {
		s.First, s.Next = spans[0].First, spans[len(spans)-1].Next
	}
	return s
}

// newHistory opens the history. A node works without one, and says why it has none.
func (m *member) newHistory() *history.Recorder {
	if m.cfg.History.MaxBytes < 0 {
		return nil
	}
	logger := m.logger.Named("history")
	l, err := history.Open(history.Options{
		Dir: filepath.Join(m.cfg.DataDir, historyDir), MaxBytes: m.cfg.History.MaxBytes, MaxAge: m.cfg.History.MaxAge, Logger: logger,
	})
	if err != nil {
		logger.Error("this node keeps no history of the metadata", "error", err)
		return nil
	}
	return history.NewRecorder(l, m.feed, logger)
}

// historyLog is what is on disk, nil if none is kept.
func (m *member) historyLog() *history.Log {
	if m.history == nil {
		return nil
	}
	return m.history.Log()
}

// runHistory records, and fills the holes.
func (m *member) runHistory() {
	if m.history != nil {
		m.wg.Go(m.recordHistory)
		m.wg.Go(m.filler.run)
	}
}

func (m *member) recordHistory() {
	if err := m.history.Run(m.ctx); err != nil {
		m.logger.Error("the end of the history could not be written", "error", err)
	}
}

// awaitHistory waits until what the node has applied is in its history on disk, so that a log that is cut behind a snapshot
// takes nothing with it. A history that cannot be written delays snapshots until there is so much log, or so little room, that
// they go on without it: it is evidence, and the log is not to grow for ever for its sake.
func (m *member) awaitHistory() error {
	if m.history == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(m.ctx, historySyncTimeout)
	defer cancel()
	err := m.history.Sync(ctx)
	if err == nil {
		return nil
	}
	if m.ctx.Err() != nil {
		return context.Cause(m.ctx)
	}
	if m.snaps.bytes() < historyPatience*m.cfg.SnapshotBytes && !m.room.low.Load() {
		return fmt.Errorf("wait for the history, which does not hold yet what would be cut from the log: %w", err)
	}
	m.metrics.withoutHistory.Inc()
	m.logger.Error("a snapshot is taken although the history is not on disk; what is cut from the log may be missing in it", "error", err)
	return nil
}

// readHistory returns the history with all that is applied in it.
func (m *member) readHistory(ctx context.Context) (*history.Log, error) {
	if m.history == nil {
		return nil, refusal(codes.FailedPrecondition, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			fmt.Sprintf("node %d keeps no history: set metadata.history.retention.bytes", m.self.NodeID), "")
	}
	ctx, cancel := context.WithTimeout(ctx, historySyncTimeout)
	defer cancel()
	if err := m.history.Sync(ctx); err != nil {
		return nil, refusal(codes.Unavailable, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR,
			fmt.Sprintf("the history of node %d is not written: %v", m.self.NodeID, err), "")
	}
	return m.history.Log(), nil
}

// imageAsOf returns the image at a moment; the present one without a moment.
func (m *member) imageAsOf(ctx context.Context, at *quorumv1.AsOf) (*fsm.Image, error) {
	if at == nil {
		return m.machine.image.Load(), nil
	}
	l, err := m.readHistory(ctx)
	if err != nil {
		return nil, err
	}
	if newest := m.machine.image.Load().AppliedOffset(); at.GetMetadataOffset() > newest {
		return nil, refusal(codes.OutOfRange, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			fmt.Sprintf("metadata offset %d is not there yet: the newest is %d", at.GetMetadataOffset(), newest), "")
	}
	next, err := nextOffset(ctx, l, at)
	if err != nil {
		return nil, m.historyRefusal(err)
	}
	img, err := l.At(ctx, next)
	if err != nil {
		return nil, m.historyRefusal(err)
	}
	return img, nil
}

// nextOffset is the metadata offset behind a moment.
func nextOffset(ctx context.Context, l *history.Log, at *quorumv1.AsOf) (int64, error) {
	if t, ok := at.GetMoment().(*quorumv1.AsOf_TimeMs); ok {
		return l.OffsetAt(ctx, t.TimeMs)
	}
	return at.GetMetadataOffset() + 1, nil
}

// historyRefusal words why a moment cannot be told.
func (m *member) historyRefusal(err error) error {
	if errors.Is(err, history.ErrBeforeRestore) {
		return refusal(codes.OutOfRange, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			fmt.Sprintf("node %d: %v, and no node knows more; `skiff snapshot inspect FILE` shows what a snapshot of that time has", m.self.NodeID, err), "")
	}
	if errors.Is(err, history.ErrNotKept) {
		return refusal(codes.OutOfRange, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			fmt.Sprintf("node %d: %v; ask another node, or raise metadata.history.retention.bytes", m.self.NodeID, err), "")
	}
	return refusal(codes.Internal, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR,
		fmt.Sprintf("the history of node %d cannot be read: %v", m.self.NodeID, err), "")
}
