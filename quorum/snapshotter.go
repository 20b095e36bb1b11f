package quorum

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/quorum/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// snapshotRetry is the least time between two attempts, so that one that fails is not repeated at every append.
const snapshotRetry = 10 * time.Second

// snapshotter takes snapshots by bytes of log, whatever is in it, and by age, only if the metadata changed. Raft's
// own trigger counts entries, and would take one of an image that is as it was.
type snapshotter struct {
	m *member
	// index and offset of the last snapshot: Raft's index and the next metadata offset of its image. Snapshots that a
	// leader sent count too.
	index  atomic.Uint64
	offset int64 // set before run, then owned by it
	due    signal
	// behind: a follower needs a newer snapshot than the last one. See transport.Network.OnStuck.
	behind signal
}

func newSnapshotter(m *member, last raft.SnapshotMeta) *snapshotter {
	s := &snapshotter{m: m, due: make(signal, 1), behind: make(signal, 1)}
	s.index.Store(last.Index)
	return s
}

// wake is called after each append. It does not block.
func (s *snapshotter) wake() {
	if s.bytes() < s.m.cfg.SnapshotBytes {
		return
	}
	s.due.set()
}

// bytes of log since the last snapshot.
func (s *snapshotter) bytes() int64 { return int64(s.m.store.BytesSince(s.index.Load())) }

// run takes snapshots until the member stops.
func (s *snapshotter) run() {
	age := time.NewTimer(s.interval())
	defer age.Stop()
	for {
		var reason string
		select {
		case <-s.m.ctx.Done():
			return
		case <-s.due:
			if s.bytes() < s.m.cfg.SnapshotBytes {
				continue // one was taken meanwhile
			}
			reason = "bytes"
		case <-s.behind:
			reason = "a follower cannot go on from the last one"
		case <-age.C:
			age.Reset(s.interval())
			if s.m.machine.image.Load().NextOffset() == s.offset {
				continue
			}
			reason = "age"
		}
		s.snapshotAndLog(reason)
		age.Reset(s.interval())
		if !s.pause() {
			return
		}
	}
}

func (s *snapshotter) interval() time.Duration {
	if s.m.cfg.SnapshotInterval <= 0 {
		return never
	}
	return s.m.cfg.SnapshotInterval
}

func (s *snapshotter) pause() bool {
	select {
	case <-time.After(snapshotRetry):
		return true
	case <-s.m.ctx.Done():
		return false
	}
}

// snapshotAndLog takes one snapshot. The log behind it is kept as far as it fits the bound.
func (s *snapshotter) snapshotAndLog(reason string) {
	start, offset := time.Now(), s.m.machine.image.Load().NextOffset()
	err := s.snapshot()
	s.m.metrics.snapshotTaken(time.Since(start), err)
	if err != nil {
		s.m.logger.Error("no snapshot was taken", "trigger", reason, "error", err)
		return
	}
	s.offset = offset
	s.m.logger.Info("took a snapshot", "trigger", reason, "metadata_offset", offset-1, "took", time.Since(start).String())
}

func (s *snapshotter) snapshot() error {
	reload := s.m.raft.ReloadableConfig()
	reload.TrailingLogs = s.m.store.TrailingEntries(uint64(s.m.cfg.TrailingBytes))
	if err := s.m.raft.ReloadConfig(reload); err != nil {
		return fmt.Errorf("set the trailing logs: %w", err)
	}
	err := s.m.raft.Snapshot().Error()
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}

// snapshotCompleted is called when a snapshot, our own or a leader's, is on disk. A log that disagrees with it is
// thrown away and the node starts again, because Raft would go on with what it remembers of that log.
func (m *member) snapshotCompleted(index, term uint64) error {
	differs, err := raftstore.Diverged(m.store, index, term)
	if err != nil {
		return err
	}
	first, last, err := raftstore.LogBounds(m.store)
	if err != nil {
		return err
	}
	if !differs {
		m.snaps.index.Store(index)
		return m.dropOldLog(first, last, index)
	}
	if err := m.store.DeleteRange(first, last); err != nil {
		return err
	}
	stop := exit.Broken("", "the log disagreed with the leader's snapshot at index %d; entries %d to %d, which were never committed, were removed", index, first, last)
	m.node.fail(stop)
	return stop
}

// dropOldLog removes a log that ends before the snapshot at index. Its last entries may be those of a deposed leader, which were
// never committed. If they stayed, and this node led later, it would send them to a follower that has the same ones.
func (m *member) dropOldLog(first, last, index uint64) error {
	if last == 0 || last >= index || m.store.IsMonotonic() { // Raft itself empties a monotonic store
		return nil
	}
	return m.entries.DeleteRange(first, last)
}
