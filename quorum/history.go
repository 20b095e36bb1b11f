package quorum

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/quorum/feed"
	"github.com/skiffmq/skiff/quorum/history"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/rpc"
)

const (
	// historyDir is relative to the data directory.
	historyDir = identity.HistoryDir
	// historyLogFactor limits the Raft log, as a multiple of Config.SnapshotBytes, while snapshots wait for the
	// history.
	historyLogFactor = 4
)

// HistoryConfig sets the retention of the metadata history.
type HistoryConfig struct {
	// MaxBytes limits the size. Zero selects the default, and a negative value disables the history.
	MaxBytes int64
	// MaxAge limits the age. Zero selects the default.
	MaxAge time.Duration
}

// HistoryStatus describes a node's metadata history.
type HistoryStatus struct {
	// The history covers the metadata offsets [First, Next).
	First, Next int64
	// Holes lists the ranges that still need backfill.
	Holes []history.Hole
	// Fault is the error that currently prevents recording, or nil.
	Fault error
}

type nodeHistoryConfig struct {
	*local
	raft    *raftNode
	machine *stateMachine
	feed    *feed.Feed
	peers   *peers
	metrics *metrics
	// logBytes returns the size of the Raft log since the last snapshot, and diskLow whether the disk is nearly full.
	logBytes func() int64
	diskLow  func() bool
}

// nodeHistory records, backfills and serves the metadata history of one node.
type nodeHistory struct {
	nodeHistoryConfig
	recorder *history.Recorder // nil if the node keeps no history
	backfill *history.Backfiller
	service  *rpc.HistoryService
}

func newNodeHistory(c nodeHistoryConfig) *nodeHistory {
	h := &nodeHistory{nodeHistoryConfig: c}
	h.recorder = h.open()
	h.backfill = history.NewBackfiller(history.BackfillConfig{
		Recorder: h.recorder, Interval: h.cfg.backfillInterval, Fault: h.machine.err, Peers: h.sources, Logger: h.logger,
	})
	h.service = rpc.NewHistoryService(rpc.HistoryDeps{
		NodeID: h.self.NodeID, Recorder: h.recorder, Image: h.machine.image.Load,
		Fault: h.machine.err, HoleReason: h.backfill.Reason,
	})
	return h
}

func (h *nodeHistory) sources() []history.Peer {
	var peers []history.Peer
	for _, p := range h.raft.otherServers() {
		dial := func(ctx context.Context) (*grpc.ClientConn, error) {
			found, err := h.peers.find(ctx, p)
			if err != nil {
				return nil, err
			}
			return h.peers.dialQuorum(found.address)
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

// open returns nil if the history is disabled or cannot be opened. The node works without it.
func (h *nodeHistory) open() *history.Recorder {
	if h.cfg.History.MaxBytes < 0 {
		return nil
	}
	logger := h.logger.Named("history")
	l, err := history.Open(history.Options{
		Dir:      filepath.Join(h.cfg.DataDir, historyDir),
		MaxBytes: h.cfg.History.MaxBytes, MaxAge: h.cfg.History.MaxAge, Logger: logger,
	})
	if err != nil {
		logger.Error("could not open the metadata history; running without it", "error", err)
		return nil
	}
	return history.NewRecorder(l, h.feed, logger)
}

// log returns nil if the node keeps no history.
func (h *nodeHistory) log() *history.Log {
	if h.recorder == nil {
		return nil
	}
	return h.recorder.Log()
}

func (h *nodeHistory) start(wg *sync.WaitGroup) {
	if h.recorder == nil {
		return
	}
	h.recorder.MarkStart()
	wg.Go(h.record)
	wg.Go(func() { h.backfill.Run(h.ctx) })
	if h.plan.Join != nil {
		wg.Go(func() { h.backfill.CopyPrefix(h.ctx) })
	}
}

func (h *nodeHistory) record() {
	if err := h.recorder.Run(h.ctx); err != nil {
		h.logger.Error("could not flush the history at shutdown", "error", err)
	}
}

// syncBeforeSnapshot waits until the history has stored all applied entries, because a snapshot lets Raft delete them.
// If the history is failing, the snapshot is postponed. Once the log is too large or the disk is nearly full, the
// snapshot proceeds anyway: a hole in the history is better than a full disk.
func (h *nodeHistory) syncBeforeSnapshot() error {
	if h.recorder == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(h.ctx, history.SyncTimeout)
	defer cancel()
	err := h.recorder.Sync(ctx)
	if err == nil {
		return nil
	}
	if h.ctx.Err() != nil {
		return context.Cause(h.ctx)
	}
	if h.logBytes() < historyLogFactor*h.cfg.SnapshotBytes && !h.diskLow() {
		return fmt.Errorf("snapshot postponed until the history is synced: %w", err)
	}
	h.metrics.withoutHistory.Inc()
	h.logger.Error("taking a snapshot although the history is not synced; the history may lose entries", "error", err)
	return nil
}
