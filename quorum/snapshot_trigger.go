package quorum

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// snapshotRetry is the minimum time between attempts. Without it, every append would retry a failing snapshot.
const snapshotRetry = 10 * time.Second

// denialsChanged is the one trigger that does not fire again by itself after a failed snapshot.
const denialsChanged = "denied certificates changed"

type snapshotterConfig struct {
	*local
	raft    *raftNode
	machine *stateMachine
	metrics *metrics
}

// snapshotter takes a snapshot when the log has grown by enough bytes, or when the interval has passed and the metadata
// has changed. Raft's own trigger counts entries, which range from a few bytes to 1 MiB.
type snapshotter struct {
	snapshotterConfig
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
	// placeholder is true from a join until the leader's snapshot arrives. The image is empty in that time.
	placeholder atomic.Bool
}

func newSnapshotter(c snapshotterConfig) *snapshotter {
	return &snapshotter{snapshotterConfig: c, due: make(signal, 1), behind: make(signal, 1), denials: make(signal, 1)}
}

// wake is called after each append. It does not block.
func (s *snapshotter) wake() {
	if s.bytes() < s.cfg.SnapshotBytes {
		return
	}
	s.due.set()
}

// bytes returns the size of the log since the last snapshot.
func (s *snapshotter) bytes() int64 { return int64(s.raft.store.BytesSince(s.index.Load())) }

// run takes snapshots until the member stops.
func (s *snapshotter) run() {
	age := time.NewTimer(s.interval())
	defer age.Stop()
	for {
		var reason string
		select {
		case <-s.ctx.Done():
			return
		case <-s.due:
			if s.bytes() < s.cfg.SnapshotBytes {
				continue // a snapshot was taken since the signal
			}
			reason = "bytes"
		case <-s.behind:
			reason = "follower needs a newer snapshot"
		case <-s.denials:
			reason = denialsChanged
		case <-age.C:
			age.Reset(s.interval())
			if s.machine.image.Load().NextOffset() == s.offset {
				continue
			}
			reason = "age"
		}
		s.snapshotAndLog(reason)
		age.Reset(s.interval())
		if !sleep.For(s.ctx, snapshotRetry) {
			return
		}
	}
}

func (s *snapshotter) interval() time.Duration {
	if s.cfg.SnapshotInterval <= 0 {
		return never
	}
	return s.cfg.SnapshotInterval
}

// snapshotAndLog takes a snapshot and reports the result in the log and the metrics.
func (s *snapshotter) snapshotAndLog(reason string) {
	start, offset := time.Now(), s.machine.image.Load().NextOffset()
	err := s.snapshot()
	s.metrics.snapshotTaken(time.Since(start), err)
	if err != nil {
		s.logger.Error("snapshot failed", "trigger", reason, "error", err)
		if reason == denialsChanged {
			s.denials.set()
		}
		return
	}
	s.offset = offset
	s.logger.Info("took a snapshot",
		"trigger", reason, "metadata_offset", offset-1, "duration", time.Since(start).String())
}

func (s *snapshotter) snapshot() error {
	reload := s.raft.ReloadableConfig()
	reload.TrailingLogs = s.raft.store.TrailingEntries(uint64(s.cfg.TrailingBytes))
	if err := s.raft.ReloadConfig(reload); err != nil {
		return fmt.Errorf("set the number of Raft entries to keep after a snapshot: %w", err)
	}
	err := s.raft.Snapshot().Error()
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}

// completed runs when a local or received snapshot is on disk. If the log conflicts with it, the log is deleted
// and the node exits. Only a restart clears Raft's in-memory state of that log.
func (s *snapshotter) completed(index, term uint64) error {
	differs, err := raftstore.Diverged(s.raft.store, index, term)
	if err != nil {
		return err
	}
	first, last, err := raftstore.LogBounds(s.raft.store)
	if err != nil {
		return err
	}
	if !differs {
		s.index.Store(index)
		s.placeholder.Store(false)
		return s.dropOldLog(first, last, index)
	}
	if err := s.raft.store.DeleteRange(first, last); err != nil {
		return err
	}
	stop := exit.Broken("", "the log conflicted with the leader's snapshot at index %d; removed entries %d to %d; restart the node", index, first, last)
	s.fail(stop)
	return stop
}

// dropOldLog deletes a log that ends before the snapshot at index. It may end with uncommitted entries of a deposed
// leader. If this node became leader, it could replicate them to a follower.
func (s *snapshotter) dropOldLog(first, last, index uint64) error {
	if last == 0 || last >= index {
		return nil
	}
	return s.raft.entries.DeleteRange(first, last)
}
