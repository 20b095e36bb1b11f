package quorum

import (
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// A leader with a hung disk keeps sending heartbeats, so it is never replaced and nothing commits (hashicorp/raft#503).
// The watchdog makes such a leader exit, and marks such a follower as not ready. Failing the write after a timeout
// would be unsafe, because it could still reach the disk later.
const (
	// stallTick is the watchdog's interval. The watchdog counts ticks instead of elapsed time, so that a paused process
	// is not mistaken for a hung disk.
	stallTick = 100 * time.Millisecond
	// stallTicks is how many ticks a store operation may take.
	stallTicks = 20
	// stackBytesMax limits the stack dump that is logged for a stall.
	stackBytesMax = 64 << 10
)

// watchdog detects a stalled Raft store. It counts the ticks during which the oldest operation does not finish.
type watchdog struct {
	*local
	raft *raftNode
	// stall is the store operation that is hanging, or nil.
	stall atomic.Pointer[raftstore.Operation]
	// id and ticks are owned by run.
	id    uint64
	ticks int
}

// tick reports whether the oldest running operation has stalled. An id of 0 means that the store is idle.
func (w *watchdog) tick(oldest uint64) (stalled bool) {
	if oldest == 0 || oldest != w.id {
		w.id, w.ticks = oldest, 0
		return false
	}
	w.ticks++
	return w.ticks >= stallTicks
}

// run runs the watchdog and adjusts the election timeout until the member stops.
func (w *watchdog) run() {
	ticker := time.NewTicker(stallTick)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-w.ctx.Done():
			return
		}
		w.adjustElectionTimeout()
		id, op := w.raft.store.Oldest()
		if !w.tick(id) {
			w.recovered()
			continue
		}
		w.stalled(op)
	}
}

// stalled is called at every tick of a stall.
func (w *watchdog) stalled(op raftstore.Operation) {
	if w.stall.Swap(&op) == nil {
		w.logger.Error("raft store stalled", "operation", op.What, "since", op.Since.UTC().Format(time.RFC3339Nano),
			"leading", w.raft.State() == raft.Leader, "stacks", stacks())
	}
	if w.raft.State() == raft.Leader {
		w.fail(exit.Broken("check the disk that holds "+w.cfg.DataDir+", then restart the node",
			"the leader's disk is not responding: %s in the raft store has not returned for %d checks, %s apart",
			op.What, stallTicks, stallTick))
	}
}

func (w *watchdog) recovered() {
	if op := w.stall.Swap(nil); op != nil {
		w.logger.Info("raft store recovered", "operation", op.What, "duration", time.Since(op.Since).String())
	}
}

// reason describes the current stall, or returns "".
func (w *watchdog) reason() string {
	op := w.stall.Load()
	if op == nil {
		return ""
	}
	return fmt.Sprintf("disk: %s in the raft store has not returned for %s",
		op.What, time.Since(op.Since).Round(stallTick))
}

// stacks returns all goroutine stacks, truncated to stackBytesMax.
func stacks() string {
	buf := make([]byte, stackBytesMax)
	return string(buf[:runtime.Stack(buf, true)])
}

const dataDirCheckInterval = time.Second

// watchDataDir stops the node if its data directory is deleted, moved or unmounted. Open files would stay writable, so
// the node would keep acknowledging entries that a restart loses.
func (n *Node) watchDataDir(lock disk.PathWatch) {
	ticker := time.NewTicker(dataDirCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-n.stopping:
			return
		}
		m, err := n.member.Load(), lock.Check()
		if err == nil && m != nil {
			err = m.raft.store.CheckPath()
		}
		if m != n.member.Load() {
			continue // a recovery has stopped the member, and may have moved its store
		}
		if !errors.Is(err, disk.ErrGone) {
			continue // the store's watchdog handles a hung disk
		}
		if m != nil {
			m.raft.layer.Silence()
		}
		n.fail(exit.Broken("mount the volume or put the directory back, then start the node; if the disk is lost, run `skiff quorum status` for the next step",
			"the data directory %s of quorum node %d is gone: %w", n.cfg.DataDir, n.cfg.NodeID, err))
		return
	}
}
