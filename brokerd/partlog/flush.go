package partlog

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

// checkpointBytes is the amount of unsynced data in the active segment at which Retain flushes it. This limits the work
// of recovery.
const checkpointBytes = 64 << 20

// startFlushBytesMax is the most unsynced data for which StartFlush does anything. Starting a large write can block.
const startFlushBytesMax = 256 << 10

// Flush makes all earlier appends durable, except those that a truncation removes meanwhile. Concurrent calls share one
// fsync.
//
// A failed fsync fails the log with ErrStorage and is never retried. Linux may drop the dirty pages after the error, so
// a second fsync could succeed although the data is lost. Without a file descriptor, Flush returns the system's error
// and can be called again.
func (l *Log) Flush() error {
	l.writer.lock()
	next, err := l.next, l.writable()
	l.writer.unlock()
	if err != nil {
		return err
	}
	return l.flushTo(next)
}

// StartFlush starts to write the latest appends to disk, and does not wait. It makes nothing durable. It only makes the
// next Flush faster, if many logs are flushed together. An I/O error fails the log, so that Flush returns it.
func (l *Log) StartFlush() { l.startWrite(startFlushBytesMax) }

// StartWriteback is like StartFlush for any amount of data, and can block while the disk is busy. A caller that appends
// gigabytes calls it after each append. The kernel would otherwise write them in bursts, which delay all other logs.
func (l *Log) StartWriteback() { l.startWrite(math.MaxInt64) }

func (l *Log) startWrite(unsyncedMax int64) {
	if !l.disk.tryLock() {
		return
	}
	defer l.disk.unlock()
	s := l.view.Load().active()
	unsynced := s.size.Load() - s.synced
	if unsynced <= 0 || unsynced > unsyncedMax {
		return
	}
	_ = s.withFile(func(file vfs.File) error { // if the file cannot be opened, Flush reports that
		if f, ok := file.(vfs.WriteStarter); ok {
			if err := f.StartWrite(s.synced); err != nil {
				return l.fail("flush", fmt.Errorf("segment %d: %w", s.base, err))
			}
		}
		return nil
	})
}

// flushTo returns once all offsets below target are on disk or truncated. It checks again after acquiring l.disk,
// because the previous holder's fsync often covers target already (group commit).
//
// For example, three appends need two fsyncs:
//
//	A   write, fsync ............ return
//	B          write, wait ...... fsync ...... return
//	C            write, wait ................. return
//
// B and C wrote after A's fsync began, so it does not count for them. B's fsync covers both. No timer is needed: the
// slower the disk, the more appends share an fsync.
func (l *Log) flushTo(target int64) error {
	if l.flushed.Load() >= target {
		return nil
	}
	l.disk.lock()
	defer l.disk.unlock()
	if l.flushed.Load() >= target {
		return nil
	}
	return l.flush()
}

// flush makes all written batches durable. Appends continue during the fsync, so it records the sizes first and counts
// only those bytes as flushed. l.disk must be held.
func (l *Log) flush() error {
	l.writer.lock()
	err := l.writable()
	target, v := l.next, l.view.Load()
	sizes := sizesOf(v.segments)
	l.writer.unlock()
	if err != nil {
		return err
	}
	if err := l.syncSegments(v.segments, sizes); disk.IsOutOfFiles(err) {
		return l.writeError("flush", err) // no fsync has failed
	} else if err != nil {
		return l.fail("flush", err)
	}
	l.flushed.Store(target)
	l.writer.lock()
	if m, active := l.mark.Load(), v.active(); m != nil && !active.fresh {
		m.advance(active, sizes[len(sizes)-1], target)
	}
	l.writer.unlock()
	return nil
}

func sizesOf(segments []*segment) []int64 {
	sizes := make([]int64, len(segments))
	for i, s := range segments {
		sizes[i] = s.size.Load()
	}
	return sizes
}

// syncSegments syncs the segments that are not yet durable up to the given sizes. If a segment is new, it also syncs
// the directory, because a power cut could otherwise lose the whole file. l.disk must be held.
func (l *Log) syncSegments(segments []*segment, sizes []int64) error {
	fresh := !l.foundSynced
	for i, s := range segments {
		fresh = fresh || s.fresh
		if s.synced >= sizes[i] {
			continue
		}
		if err := s.withFile(func(file vfs.File) error { return file.Sync() }); err != nil {
			return fmt.Errorf("segment %d: %w", s.base, err)
		}
		s.synced = sizes[i]
	}
	if !fresh {
		return nil
	}
	return l.syncNames(segments)
}

// syncNames syncs the log's directory and, the first time, its parent.
func (l *Log) syncNames(segments []*segment) error {
	active := segments[len(segments)-1]
	missing := active.log.Missing() // an append may create the file during the sync
	if err := l.opts.FS.SyncDir(l.dir); err != nil {
		return err
	}
	for _, s := range segments {
		s.fresh = s == active && missing
	}
	if l.foundSynced {
		return nil
	}
	if err := l.opts.FS.SyncDir(filepath.Dir(l.dir)); err != nil {
		return err
	}
	l.foundSynced = true
	return nil
}

// saveMeta writes partition.meta. l.disk must be held.
func (l *Log) saveMeta(clean bool) error {
	l.writer.lock()
	m, epochs := l.currentMeta(clean), l.view.Load().epochs
	l.writer.unlock()
	return l.writeMeta(m, epochs)
}

// currentMeta returns the current state in the form of partition.meta. l.writer must be held.
func (l *Log) currentMeta(clean bool) meta {
	v := l.view.Load()
	return meta{
		topicID: l.opts.TopicID, partition: l.opts.Partition,
		start: v.start, recoveryPoint: l.flushed.Load(),
		clean: clean, end: l.next, activeBase: v.active().base, activeSize: v.active().size.Load(),
	}
}

// writeMeta writes leader-epochs if it has changed, and then partition.meta. The order matters, because recovery trusts
// the epochs below the recovery point. l.disk must be held.
func (l *Log) writeMeta(m meta, epochs epochHistory) error {
	if l.epochsUnsaved || !slices.Equal(epochs, l.epochsSaved) {
		if err := l.saveEpochs(epochs); err != nil {
			return err
		}
	}
	if err := writeMeta(l.opts.FS, l.dir, m, true); err != nil {
		return err
	}
	l.savedPoint = m.recoveryPoint
	if !m.clean {
		l.untouched.Store(false)
	}
	return nil
}
