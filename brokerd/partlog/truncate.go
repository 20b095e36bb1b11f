package partlog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/brokerd/vfs"
)

// TruncateTo removes the batch that contains offset and all later ones. It does nothing if offset is at or above the
// end. If offset is below the first segment, the log becomes empty and starts at offset.
//
// The truncation is durable when TruncateTo returns. Otherwise a power cut could bring removed batches back and mix
// them with batches that were appended later.
//
// Batches are never split. If one batch holds offsets 40 to 49, TruncateTo(45) leaves the end at 40. Callers must read
// EndOffset afterwards.
//
// Removing batches that were part of a Region needs space for a copy of their segment. Without it, the error is
// ErrNoSpace and the log is unchanged.
func (l *Log) TruncateTo(offset int64) error {
	if offset < 0 {
		return fmt.Errorf("%w: truncate to %d", ErrOffsetOutOfRange, offset)
	}
	release, err := l.beginTruncation()
	if err != nil {
		return err
	}
	defer release()
	v := l.view.Load()
	if offset >= l.next {
		return nil
	}
	if offset < v.segments[0].base {
		return l.runTruncation(func() error { return l.startOver(v, offset) })
	}
	last := v.indexOf(offset)
	end, position, err := v.segments[last].boundary(offset)
	if err != nil {
		return fmt.Errorf("truncate %s to %d: %w", l.dir, offset, err)
	}
	if v, err = l.unshare(v, last, position); err != nil {
		return err
	}
	return l.runTruncation(func() error { return l.cut(v, slices.Clip(v.segments[:last+1]), end, position) })
}

// SizeFrom returns the base offset of the batch that contains offset, and the size of the log from that batch on. That
// is what TruncateTo would remove.
func (l *Log) SizeFrom(offset int64) (base, bytes int64, err error) {
	err = l.readConsistent(func(v *view, end int64) (err error) {
		if offset < v.start || offset >= end {
			return fmt.Errorf("%w: requested offset %d, valid range is %d to %d", ErrOffsetOutOfRange, offset, v.start, end)
		}
		first := v.containing(offset)
		var position int64
		base, position, err = first.boundary(offset)
		bytes = -position
		for _, s := range v.segments[slices.Index(v.segments, first):] {
			bytes += s.size.Load()
		}
		return err
	})
	return base, bytes, err
}

// TruncateFullyAndStartAt empties the log and restarts it at offset. A follower does this when its log ends before the
// leader's log start offset. Only a log that never had a record can return ErrNoSpace.
func (l *Log) TruncateFullyAndStartAt(offset int64) error {
	if offset < 0 {
		return fmt.Errorf("%w: start at %d", ErrOffsetOutOfRange, offset)
	}
	release, err := l.beginTruncation()
	if err != nil {
		return err
	}
	defer release()
	if l.blank {
		// startOver needs partition.meta. Without space for it the log stays blank and usable.
		if err := l.createFiles(); err != nil {
			return l.writeError("restart", err)
		}
	}
	v := l.view.Load()
	return l.runTruncation(func() error { return l.startOver(v, offset) })
}

// exclusive acquires l.disk and l.writer, and returns a function that releases them.
func (l *Log) exclusive() (release func()) {
	l.disk.lock()
	l.writer.lock()
	return func() {
		l.writer.unlock()
		l.disk.unlock()
	}
}

// beginTruncation is like exclusive, and also leaves the journal and checks that the log is writable. After an error it
// holds no lock.
func (l *Log) beginTruncation() (release func(), err error) {
	l.disk.lock()
	err = l.leaveJournal()
	l.writer.lock()
	release = func() {
		l.writer.unlock()
		l.disk.unlock()
	}
	if err = cmp.Or(err, l.writable()); err != nil {
		release()
	}
	return release, err
}

// runTruncation runs a truncation and makes concurrent readers retry. Any error fails the log, because the files may be
// partly changed. l.disk and l.writer must be held.
func (l *Log) runTruncation(change func() error) error {
	l.generation.Add(1)
	defer l.generation.Add(1)
	if err := change(); err != nil {
		return l.fail("truncate", err)
	}
	return nil
}

// boundary returns the base offset and position of the batch that contains
// offset.
func (s *segment) boundary(offset int64) (end, position int64, err error) {
	err = s.withFile(func(file vfs.File) error {
		h, at, err := s.find(file, offset)
		end, position = h.BaseOffset, at
		return err
	})
	return end, position, err
}

// cut truncates the log to offset end, which is at position in the last kept segment. It also rebuilds the producer
// state, so that the retry of a removed batch is not treated as a duplicate, and a removed marker reopens its
// transaction. l.disk and l.writer must be held.
func (l *Log) cut(v *view, kept []*segment, end, position int64) error {
	if err := l.lowerCleanedOffset(end); err != nil {
		return err
	}
	if err := l.lowerRecoveryPoint(end); err != nil {
		return err
	}
	last := kept[len(kept)-1]
	l.publish(&view{segments: kept, start: min(v.start, end), epochs: v.epochs.truncateEnd(end)}, end)
	last.size.Store(position)
	if err := l.persistCut(v.segments[len(kept):], end); err != nil {
		return err
	}
	if err := last.cutTo(position); err != nil {
		return err
	}
	if err := l.loadProducers(l.view.Load(), end); err != nil {
		return err
	}
	l.snapshotProducers(end)
	return nil
}

// lowerRecoveryPoint makes the next recovery rebuild the epoch history from offset on. A truncation calls it before it
// shortens leader-epochs. Otherwise a crash could leave batches whose epoch is missing from a trusted history, and the
// replica would not notice that it has diverged (I14). l.disk and l.writer must be held.
func (l *Log) lowerRecoveryPoint(offset int64) error {
	if l.savedPoint <= offset {
		return nil
	}
	m := l.currentMeta(false)
	m.recoveryPoint = offset
	if err := writeMeta(l.opts.FS, l.dir, m, true); err != nil {
		return err
	}
	l.savedPoint = offset
	return nil
}

// publish makes the truncated log visible to readers. l.disk and l.writer must be held.
func (l *Log) publish(v *view, end int64) {
	l.untouched.Store(false)
	l.next = end
	l.end.Store(end)
	l.journaled.Store(0)
	l.flushed.Store(min(l.flushed.Load(), end))
	l.view.Store(v)
}

// persistCut performs the disk changes of a truncation, except for shortening the last kept segment. It first lowers
// the recovery point, so that a crash does not look like data loss. It then deletes segments from newest to oldest, so
// that a crash leaves no gap.
func (l *Log) persistCut(dropped []*segment, end int64) error {
	if l.snapshot != nil && l.snapshot.offset > end {
		l.snapshot = nil
	}
	if err := l.markCutPending(); err != nil {
		return err
	}
	if err := l.removeSnapshots(func(offset int64) bool { return offset > end }); err != nil {
		return err
	}
	for i := len(dropped) - 1; i >= 0; i-- {
		if err := dropped[i].remove(); err != nil {
			return err
		}
	}
	return l.syncNames(l.view.Load().segments)
}

// markCutPending writes partition.meta before a truncation removes anything; see cutPending.
func (l *Log) markCutPending() error {
	m := l.currentMeta(false)
	m.activeSize = cutPending
	return l.writeMeta(m, l.view.Load().epochs)
}

// cutTo durably truncates the segment and its index at position. It holds s.loading, so that a concurrent reader cannot
// load the old index.
//
// The index files must be deleted first, unless they describe only bytes that stay. They are checked only against the
// segment's base and size, and the segment could grow back to that size with a commit in the place of an abort.
func (s *segment) cutTo(position int64) error {
	s.loading.lock()
	defer s.loading.unlock()
	if err := errors.Join(s.closeIndexFile(), s.closeAborts()); err != nil {
		return err
	}
	s.aborts.Store(nil)
	if s.savedBytes == 0 || s.savedBytes > position {
		if err := s.dropIndexFiles(); err != nil {
			return err
		}
	}
	err := s.withFile(func(file vfs.File) error {
		return errors.Join(file.Truncate(position), file.Sync())
	})
	if err != nil {
		return err
	}
	s.synced = position
	// Rebuild the index, because the batch with the highest timestamp may have been removed.
	b, err := s.buildIndex()
	if err == nil {
		s.setIndex(b)
	}
	return err
}

// startOver deletes all segments and creates an empty one at offset. l.disk and l.writer must be held.
func (l *Log) startOver(v *view, offset int64) error {
	if err := l.lowerCleanedOffset(offset); err != nil {
		return err
	}
	if err := l.lowerRecoveryPoint(v.start); err != nil {
		return err
	}
	empty := newSegment(l, offset, true)
	l.producers, l.snapshot = newProducers(l.opts.MaxProducers), nil
	l.publishUndecided()
	l.publish(&view{segments: []*segment{empty}, start: offset}, offset)
	if err := l.markCutPending(); err != nil {
		return err
	}
	if err := l.removeSnapshots(func(int64) bool { return true }); err != nil {
		return err
	}
	for i := len(v.segments) - 1; i >= 0; i-- {
		if err := v.segments[i].remove(); err != nil {
			return err
		}
	}
	if err := unlessNoSpace(empty.create()); err != nil {
		return err
	}
	if err := empty.withFile(vfs.File.Sync); err != nil {
		return err
	}
	l.flushed.Store(offset)
	return l.syncNames(l.view.Load().segments)
}
