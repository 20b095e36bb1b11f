package quorum

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// snapshotRetry is the minimum time between attempts. Without it, every append would retry a failing snapshot.
const snapshotRetry = 10 * time.Second

// denialsChanged is the one trigger that does not fire again by itself after a failed snapshot.
const denialsChanged = "denied certificates changed"

// snapshotter takes a snapshot when the log has grown by enough bytes, or when the interval has passed and the metadata
// has changed. Raft's own trigger counts entries, which range from a few bytes to 1 MiB.
type snapshotter struct {
	m *member
	// index is the Raft index of the last snapshot, including those received from a leader. offset is the next metadata
	// offset of the last one taken here.
	index  atomic.Uint64
	offset int64 // set before run, then owned by it
	due    signal
	// behind is set when a follower needs a newer snapshot. See transport.Network.OnStuck.
	behind signal
	// denials is set when the denied certificates have changed. A node that restarts has only its snapshot until it hears
	// from a leader, and without a majority it never does.
	denials signal
}

func newSnapshotter(m *member, last raft.SnapshotMeta) *snapshotter {
	s := &snapshotter{m: m, due: make(signal, 1), behind: make(signal, 1), denials: make(signal, 1)}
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

// bytes returns the size of the log since the last snapshot.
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
				continue // a snapshot was taken since the signal
			}
			reason = "bytes"
		case <-s.behind:
			reason = "follower needs a newer snapshot"
		case <-s.denials:
			reason = denialsChanged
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

// snapshotAndLog takes a snapshot and reports the result in the log and the metrics.
func (s *snapshotter) snapshotAndLog(reason string) {
	start, offset := time.Now(), s.m.machine.image.Load().NextOffset()
	err := s.snapshot()
	s.m.metrics.snapshotTaken(time.Since(start), err)
	if err != nil {
		s.m.logger.Error("snapshot failed", "trigger", reason, "error", err)
		if reason == denialsChanged {
			s.denials.set()
		}
		return
	}
	s.offset = offset
	s.m.logger.Info("took a snapshot", "trigger", reason, "metadata_offset", offset-1, "duration", time.Since(start).String())
}

func (s *snapshotter) snapshot() error {
	reload := s.m.raft.ReloadableConfig()
	reload.TrailingLogs = s.m.store.TrailingEntries(uint64(s.m.cfg.TrailingBytes))
	if err := s.m.raft.ReloadConfig(reload); err != nil {
		return fmt.Errorf("set the number of Raft entries to keep after a snapshot: %w", err)
	}
	err := s.m.raft.Snapshot().Error()
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}

// snapshotCompleted runs when a local or received snapshot is on disk. If the log conflicts with it, the log is deleted
// and the node exits. Only a restart clears Raft's in-memory state of that log.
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
		m.placeholder.Store(false)
		return m.dropOldLog(first, last, index)
	}
	if err := m.store.DeleteRange(first, last); err != nil {
		return err
	}
	stop := exit.Broken("", "the log conflicted with the leader's snapshot at index %d; removed entries %d to %d; restart the node", index, first, last)
	m.node.fail(stop)
	return stop
}

// dropOldLog deletes a log that ends before the snapshot at index. It may end with uncommitted entries of a deposed
// leader. If this node became leader, it could replicate them to a follower.
func (m *member) dropOldLog(first, last, index uint64) error {
	if last == 0 || last >= index {
		return nil
	}
	return m.entries.DeleteRange(first, last)
}
