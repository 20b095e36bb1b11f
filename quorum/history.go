package quorum

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/quorum/history"
	"github.com/skiffmq/skiff/quorum/rpc"
)

const (
	// historyDir is the directory of the history in the node's.
	historyDir = "history"
	// historyLogFactor is how many times the log may become larger than it is when a snapshot is due, while snapshots wait for
	// the history.
	historyLogFactor = 4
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

// nodeHistory records, backfills and serves the metadata history of one node.
type nodeHistory struct {
	m        *member
	recorder *history.Recorder // nil if the node keeps no history
	backfill *history.Backfiller
	service  *rpc.HistoryService
}

func newNodeHistory(m *member) *nodeHistory {
	h := &nodeHistory{m: m}
	h.recorder = h.open()
	h.backfill = history.NewBackfiller(history.BackfillConfig{
		Recorder: h.recorder, Interval: m.cfg.backfillInterval, Fault: m.machine.err, Peers: h.peers, Logger: m.logger,
	})
	h.service = rpc.NewHistoryService(rpc.HistoryDeps{
		NodeID: m.self.NodeID, Recorder: h.recorder, Image: m.machine.image.Load, Fault: m.machine.err, HoleReason: h.backfill.Reason,
	})
	return h
}

func (h *nodeHistory) peers() []history.Peer {
	var peers []history.Peer
	for _, p := range h.m.otherServers() {
		dial := func(ctx context.Context) (*grpc.ClientConn, error) {
			found, err := h.m.find(ctx, p)
			if err != nil {
				return nil, err
			}
			return h.m.dialQuorum(found.address)
		}
		peers = append(peers, history.Peer{NodeID: p.NodeID, Name: p.String(), Dial: dial})
	}
	return peers
}

func (h *nodeHistory) status() *HistoryStatus {
	if h.recorder == nil {
		return nil
	}
	s := &HistoryStatus{Holes: h.recorder.Log().Holes(), Fault: h.recorder.Fault()}
	if spans := h.recorder.Log().Spans(); len(spans) > 0 {
		s.First, s.Next = spans[0].First, spans[len(spans)-1].Next
	}
	return s
}

// open opens the history. A node works without one, and says why it has none.
func (h *nodeHistory) open() *history.Recorder {
	if h.m.cfg.History.MaxBytes < 0 {
		return nil
	}
	logger := h.m.logger.Named("history")
	l, err := history.Open(history.Options{
		Dir: filepath.Join(h.m.cfg.DataDir, historyDir), MaxBytes: h.m.cfg.History.MaxBytes, MaxAge: h.m.cfg.History.MaxAge, Logger: logger,
	})
	if err != nil {
		logger.Error("this node keeps no history of the metadata", "error", err)
		return nil
	}
	return history.NewRecorder(l, h.m.feed, logger)
}

// log is what is on disk, nil if none is kept.
func (h *nodeHistory) log() *history.Log {
	if h.recorder == nil {
		return nil
	}
	return h.recorder.Log()
}

// start records, and fills the holes.
func (h *nodeHistory) start() {
	if h.recorder != nil {
		h.m.wg.Go(h.record)
		h.m.wg.Go(func() { h.backfill.Run(h.m.ctx) })
	}
}

func (h *nodeHistory) record() {
	if err := h.recorder.Run(h.m.ctx); err != nil {
		h.m.logger.Error("the end of the history could not be written", "error", err)
	}
}

// syncBeforeSnapshot waits until what the node has applied is in its history on disk, so that a log that is cut behind a snapshot
// takes nothing with it. A history that cannot be written delays snapshots until there is so much log, or so little room, that
// they go on without it: it is evidence, and the log is not to grow for ever for its sake.
func (h *nodeHistory) syncBeforeSnapshot() error {
	if h.recorder == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(h.m.ctx, history.SyncTimeout)
	defer cancel()
	err := h.recorder.Sync(ctx)
	if err == nil {
		return nil
	}
	if h.m.ctx.Err() != nil {
		return context.Cause(h.m.ctx)
	}
	if h.m.snaps.bytes() < historyLogFactor*h.m.cfg.SnapshotBytes && !h.m.space.low.Load() {
		return fmt.Errorf("wait for the history, which does not hold yet what would be cut from the log: %w", err)
	}
	h.m.metrics.withoutHistory.Inc()
	h.m.logger.Error("a snapshot is taken although the history is not on disk; what is cut from the log may be missing in it", "error", err)
	return nil
}
