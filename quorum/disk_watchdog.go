package quorum

import (
	"fmt"
	"runtime"
	"time"

	"github.com/hashicorp/raft"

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

// watchStore runs the watchdog and adjusts the election timeout until the member stops.
func (m *member) watchStore() {
	ticker := time.NewTicker(stallTick)
	defer ticker.Stop()
	var dog watchdog
	for {
		select {
		case <-ticker.C:
		case <-m.ctx.Done():
			return
		}
		m.adjustElectionTimeout()
		id, op := m.store.Oldest()
		if !dog.tick(id) {
			m.recovered()
			continue
		}
		m.stalled(op)
	}
}

// stalled is called at every tick of a stall.
func (m *member) stalled(op raftstore.Operation) {
	if m.stall.Swap(&op) == nil {
		m.logger.Error("raft store stalled", "operation", op.What, "since", op.Since.UTC().Format(time.RFC3339Nano),
			"leading", m.raft.State() == raft.Leader, "stacks", stacks())
	}
	if m.raft.State() == raft.Leader {
		m.node.fail(exit.Broken("check the disk that holds "+m.cfg.DataDir+", then restart the node",
			"the leader's disk is not responding: %s in the raft store has not returned for %d checks, %s apart", op.What, stallTicks, stallTick))
	}
}

func (m *member) recovered() {
	if op := m.stall.Swap(nil); op != nil {
		m.logger.Info("raft store recovered", "operation", op.What, "duration", time.Since(op.Since).String())
	}
}

// stallReason describes the current stall, or returns "".
func (m *member) stallReason() string {
	op := m.stall.Load()
	if op == nil {
		return ""
	}
	return fmt.Sprintf("disk: %s in the raft store has not returned for %s", op.What, time.Since(op.Since).Round(stallTick))
}

// stacks returns all goroutine stacks, truncated to stackBytesMax.
func stacks() string {
	buf := make([]byte, stackBytesMax)
	return string(buf[:runtime.Stack(buf, true)])
}
