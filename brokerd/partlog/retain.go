package partlog

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/invariants"
)

// SetStartOffset durably advances the log start offset, as DeleteRecords requires (KIP-107). It does nothing if offset
// is not above the current start, and returns ErrOffsetOutOfRange if it is above the end. Retain later deletes the
// segments below the start.
func (l *Log) SetStartOffset(offset int64) error {
	l.disk.lock()
	defer l.disk.unlock()
	return l.moveStart(offset)
}

// moveStart implements SetStartOffset. l.disk must be held.
func (l *Log) moveStart(offset int64) error {
	l.writer.lock()
	err := l.writable()
	v := l.view.Load()
	switch {
	case err != nil || offset <= v.start:
		l.writer.unlock()
		return err
	case offset > l.next:
		l.writer.unlock()
		return fmt.Errorf("%w: start offset %d is beyond the log end offset %d", ErrOffsetOutOfRange, offset, l.next)
	}
	m := l.currentMeta(false)
	l.writer.unlock()
	m.start = offset
	// Save the untrimmed history, because a crash may bring the old start offset back. Recovery trims it.
	if err := l.writeMeta(m, v.epochs); err != nil {
		return l.failUnlessNoSpace("move the start of", err)
	}
	l.writer.lock()
	defer l.writer.unlock()
	v = l.view.Load()
	l.view.Store(&view{segments: v.segments, start: offset, epochs: v.epochs.truncateStart(offset)})
	return nil
}

// Retain deletes the oldest segments that exceed the policy's limits, and returns their number.
//
// It also writes a checkpoint: it flushes sealed segments, saves indexes and producer state, and advances the recovery
// point. It must therefore be called periodically even if nothing is to be deleted.
//
// On a full disk it deletes first, and writes the rest of the checkpoint afterwards.
func (l *Log) Retain(policy RetentionPolicy, now time.Time) (deleted int, err error) {
	l.disk.lock()
	defer l.disk.unlock()
	if err := unlessNoSpace(l.checkpoint(now)); err != nil {
		return 0, err
	}
	v, end := l.view.Load(), l.end.Load()
	n, bySize, err := l.expired(v, policy, now)
	if err != nil {
		return 0, fmt.Errorf("apply retention to %s: %w", l.dir, err)
	}
	if n == len(v.segments) {
		if n, err = l.rollExpired(v, end); err != nil {
			return 0, err
		}
	}
	if n == 0 {
		return 0, nil
	}
	// The log may have rolled since the checkpoint above. Save the producer state before its batches are deleted.
	full := l.checkpoint(now)
	if err := unlessNoSpace(full); err != nil {
		return 0, err
	}
	if invariants.Enabled {
		l.assertDeletable(n, policy)
	}
	deleted, err = l.deleteOldest(n)
	if policy.Deleted != nil {
		policy.Deleted(v.start, l.StartOffset(), bySize)
	}
	if err != nil || full == nil {
		return deleted, err
	}
	return deleted, unlessNoSpace(l.checkpoint(now))
}

// expired returns how many of the oldest segments can be deleted. If that includes the active segment, the caller must
// roll first. A segment without records has no age, so it is deleted together with the next expired one.
//
// retention.bytes is the amount to keep, so a log can stay above it. With segments of 100, 100 and 50 MB and a limit of
// 120 MB, only the first is deleted. Deleting the second would leave less than the limit.
//
// The first segment that must stay ends the search, even if a later one has older timestamps. A log has no gaps (I16).
// bySize is true if the age alone would have kept one of the segments.
func (l *Log) expired(v *view, policy RetentionPolicy, now time.Time) (gone int, bySize bool, _ error) {
	excess := int64(-1)
	if policy.Bytes >= 0 {
		excess = l.SizeBytes() - policy.Bytes
	}
	for i, s := range v.segments {
		end, active := l.end.Load(), i == len(v.segments)-1
		if !active {
			end = v.segments[i+1].base
		}
		size := s.size.Load()
		if size == 0 && active || end > max(policy.UpTo, v.start) {
			return gone, bySize, nil
		}
		var last int64
		var vacant bool
		if policy.Age >= 0 {
			var err error
			if last, vacant, err = s.lastRecord(); err != nil {
				return 0, false, err
			}
		}
		old := policy.Age >= 0 && !vacant && last < now.Add(-policy.Age).UnixMilli()
		tooMuch := policy.Bytes >= 0 && excess >= size
		switch {
		case old, tooMuch, end <= v.start:
			gone, bySize = i+1, bySize || !old && !vacant && end > v.start
		case !vacant:
			if policy.Blocked != nil && last > now.Add(futureMax).UnixMilli() {
				policy.Blocked(time.UnixMilli(last), end)
			}
			return gone, bySize, nil
		}
		excess -= size
	}
	return gone, bySize, nil
}

// rollExpired seals an expired active segment and returns how many segments can be deleted. v and end are the state
// in which it was found expired. Appends were not blocked since then, so it keeps the segment if the log has changed.
//
// Appends roll a full or old segment, but an idle partition has none. Without this roll it would keep its last records
// forever. The name of the new, empty segment preserves the end offset.
func (l *Log) rollExpired(v *view, end int64) (int, error) {
	l.writer.lock()
	defer l.writer.unlock()
	if err := l.writable(); err != nil {
		return 0, err
	}
	if l.view.Load() != v || l.next != end {
		return len(v.segments) - 1, nil
	}
	_, err := l.roll()
	return len(v.segments), err
}

// deleteOldest deletes the n oldest segments. It saves the new start offset first, so that after a crash the missing
// files are not mistaken for data loss. l.disk must be held.
//
// Next it removes the segments from the view, and only then deletes the files. A reader that fails to open one
// therefore finds a new view and retries. If a crash leaves the files behind, they lie below the start offset, and the
// next Retain deletes them.
func (l *Log) deleteOldest(n int) (int, error) {
	v := l.view.Load()
	n = min(n, len(v.segments)-1)
	if err := l.leaveJournal(); err != nil {
		return 0, err
	}
	if err := l.moveStart(v.segments[n].base); err != nil {
		return 0, err
	}
	l.writer.lock()
	v = l.view.Load()
	gone := v.segments[:n]
	l.view.Store(&view{segments: slices.Clone(v.segments[n:]), start: v.start, epochs: v.epochs})
	l.writer.unlock()
	first := v.segments[n].base
	err := l.removeSnapshots(func(offset int64) bool { return offset < first })
	for _, s := range gone {
		err = errors.Join(err, s.remove())
	}
	if err != nil {
		return n, fmt.Errorf("apply retention to %s: %w", l.dir, err)
	}
	return n, nil
}

// checkpoint writes the checkpoint that Retain describes. l.disk must be held.
//
// The order is records, then the files of sealed segments, then the recovery point, then the state of the active
// segment, which recovery uses only up to that point. A crash in between only makes the next recovery scan more. An
// idle log writes nothing here.
func (l *Log) checkpoint(now time.Time) error {
	l.writer.lock()
	err := l.writable()
	l.producers.expire(now, l.opts.ProducerExpiration)
	v, pending := l.view.Load(), l.snapshot
	if err == nil && !l.blank {
		err = unlessNoSpace(v.active().create())
	}
	if err != nil {
		l.writer.unlock()
		return err
	}
	flushing := v.unsynced()
	state := l.dueState(flushing)
	l.writer.unlock()
	if flushing || state != nil && l.flushed.Load() < state.snapshot.offset {
		if err := l.flush(); err != nil {
			return err
		}
	}
	err = l.saveSealed(v, pending)
	if err == nil && (l.flushed.Load() != l.savedPoint || l.epochsUnsaved) {
		err = l.saveMeta(false)
	}
	if err == nil && state != nil {
		err = l.saveState(state)
	}
	if err != nil {
		return fmt.Errorf("checkpoint %s: %w", l.dir, err)
	}
	return nil
}

// unsynced reports whether a sealed segment has unsynced data, or the active one has at least checkpointBytes.
func (v *view) unsynced() bool {
	for _, s := range v.segments[:len(v.segments)-1] {
		if s.synced < s.size.Load() {
			return true
		}
	}
	return v.active().size.Load()-v.active().synced >= checkpointBytes
}

// saveSealed writes the indexes of sealed segments and the pending producer snapshot.
func (l *Log) saveSealed(v *view, pending *pendingSnapshot) error {
	for _, s := range v.segments[:len(v.segments)-1] {
		if err := s.saveIndex(false); err != nil {
			return err
		}
	}
	if pending == nil {
		return nil
	}
	if err := l.saveSnapshot(pending); err != nil {
		return err
	}
	l.writer.lock()
	if l.snapshot == pending {
		l.snapshot = nil
	}
	l.writer.unlock()
	return nil
}

// saveSnapshot writes a producer snapshot and deletes old ones. It syncs the file unless the snapshot is empty, because
// retention may next delete the batches from which it could be rebuilt.
func (l *Log) saveSnapshot(p *pendingSnapshot) error {
	durable := len(p.body) > snapshotHeadBytes
	if err := writeSealed(l.opts.FS, snapshotName(l.dir, p.offset), p.sealed(), durable); err != nil {
		return err
	}
	return l.pruneSnapshots()
}

// pruneSnapshots keeps the newest keptSnapshots producer snapshots at the start of a segment, and as many others. It
// counts them separately, because truncation and compaction need the older ones. l.disk must be held.
func (l *Log) pruneSnapshots() error {
	offsets, err := l.snapshotOffsets()
	if err != nil {
		return err
	}
	v, seen := l.view.Load(), map[bool]int{}
	for _, offset := range slices.Backward(offsets) {
		atBase := v.containing(offset).base == offset
		if seen[atBase]++; seen[atBase] <= keptSnapshots {
			continue
		}
		if err := removeFile(l.opts.FS, snapshotName(l.dir, offset)); err != nil {
			return err
		}
	}
	return nil
}

// futureMax is how far ahead a timestamp may be before it is reported to RetentionPolicy.Blocked.
const futureMax = 24 * time.Hour

// lastRecord returns the timestamp that determines a segment's age. This is normally the highest record timestamp. If
// the records have none, it is the file's modification time, as in Kafka's LogSegment.largestTimestamp. vacant is
// true if the segment has no records.
func (s *segment) lastRecord() (ms int64, vacant bool, err error) {
	newest, _, err := s.newestTimestamp()
	if err != nil {
		return 0, false, err
	}
	if newest >= 0 {
		return newest, false, nil
	}
	if vacant, err = s.hasNoRecords(); err != nil || vacant {
		return 0, vacant, err
	}
	written, err := s.modTime()
	return written.UnixMilli(), false, err
}

// modTime returns when the segment was last written.
func (s *segment) modTime() (written time.Time, err error) {
	err = s.withFile(func(file vfs.File) (err error) {
		written, err = file.ModTime()
		return err
	})
	return written, err
}

// hasNoRecords reports whether compaction has removed all records of the segment. A corrupt batch counts as a record.
func (s *segment) hasNoRecords() (bool, error) {
	vacant := true
	err := s.visit(0, func(_ vfs.File, h recordbatch.Header, _ int64) (more bool, err error) {
		vacant = h.RecordCount == 0
		return vacant, nil
	})
	if errors.Is(err, ErrCorruptBatch) {
		return false, nil
	}
	return vacant, err
}
