package partlog

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// CleanPolicy configures a compaction. As in Kafka, "clean" and "compact" mean the same.
type CleanPolicy struct {
	// UpTo is the last stable offset. Records from there on are ignored: they may still be truncated or aborted, so they
	// must not replace older ones.
	UpTo int64
	// MinLag is min.compaction.lag.ms. Compaction stops at the first segment with a younger record.
	MinLag time.Duration
	// TombstoneAge is delete.retention.ms: how long a tombstone is kept after its first compaction, and a marker after
	// the last record of its transaction. KeepTombstones keeps all tombstones and markers regardless of age.
	TombstoneAge   time.Duration
	KeepTombstones bool
	// MaxKeys limits the keys in memory. At the limit, Clean compacts the part that it has read and leaves the rest for
	// the next call.
	MaxKeys int
	// Pace is called with the size of each read and write, and may block to throttle them. An error stops the
	// compaction.
	Pace func(bytes int64) error
	// Keys calls visit for each record of a batch, decompressing it if necessary. key is nil for a record without a
	// key. See recordbatch.Keys.
	Keys func(batch []byte, visit func(offset int64, key []byte, tombstone bool)) error
	// Filter returns a batch with only the records for which keep returns true, or nil if none is left. See
	// recordbatch.Filter.
	Filter func(batch []byte, horizonMs int64, keep func(offset int64, key []byte, tombstone bool) bool) ([]byte, error)
}

// Cleaned is the result of Clean.
type Cleaned struct {
	// UpTo is the offset below which each key now has at most one record.
	UpTo int64
	// BytesBefore and BytesAfter are the total sizes of the rewritten segments.
	BytesBefore, BytesAfter int64
}

// Dirtiness measures how much a log needs compaction, like Kafka's LogToClean.
type Dirtiness struct {
	// CleanBytes is the size of the compacted part. DirtyBytes is the size of the part that can be compacted now.
	CleanBytes, DirtyBytes int64
	// OldestMs is the first timestamp in the dirty part, or -1.
	OldestMs int64
}

// Ratio returns the value to compare with min.cleanable.dirty.ratio.
func (d Dirtiness) Ratio() float64 {
	if d.DirtyBytes == 0 {
		return 0
	}
	return float64(d.DirtyBytes) / float64(d.CleanBytes+d.DirtyBytes)
}

// errLogChanged aborts a compaction because truncation or retention has changed the log. Callers of Clean never see it.
var errLogChanged = errors.New("the log changed during compaction")

// CleanedOffset returns the offset up to which the log is compacted. It covers only completed compactions; see
// TruncationFloor.
func (l *Log) CleanedOffset() int64 { return l.cleaned.Load() }

// Dirtiness returns how much of the log Clean could compact now.
func (l *Log) Dirtiness(p CleanPolicy) (Dirtiness, error) {
	v := l.view.Load()
	d := Dirtiness{OldestMs: noTimestamp}
	end, err := l.cleanable(v, p)
	from := max(l.cleaned.Load(), v.start)
	if err != nil || end <= from {
		return d, l.cleanError(err)
	}
	for i, s := range v.sealed() {
		if s.base >= end {
			break
		}
		if v.segments[i+1].base <= from {
			d.CleanBytes += s.size.Load()
			continue
		}
		d.DirtyBytes += s.size.Load()
		if d.OldestMs == noTimestamp {
			if d.OldestMs, err = v.firstTimestamp(i); err != nil {
				return d, l.cleanError(err)
			}
		}
	}
	return d, nil
}

// firstTimestamp returns the timestamp of the first batch of sealed segment i that has one.
func (v *view) firstTimestamp(i int) (int64, error) {
	s, first := v.segments[i], noTimestamp
	err := v.visitVerified(s.base, v.segments[i+1].base, func(_ vfs.File, h recordbatch.Header, _ int64) (bool, error) {
		first = h.MaxTimestamp
		return first == noTimestamp, nil
	})
	return first, s.opts.suspect(s.base, err)
}

// sealed returns all segments except the active one.
func (v *view) sealed() []*segment { return v.segments[:len(v.segments)-1] }

// cleanable returns the offset up to which the log may be compacted now. It excludes the active segment, uncommitted
// records and records younger than MinLag, like Kafka's LogCleanerManager.cleanableOffsets.
func (l *Log) cleanable(v *view, p CleanPolicy) (int64, error) {
	end := min(p.UpTo, v.active().base)
	if p.MinLag <= 0 {
		return end, nil
	}
	youngest := l.opts.Now().Add(-p.MinLag).UnixMilli()
	for i, s := range v.sealed() {
		if v.segments[i+1].base <= l.cleaned.Load() || s.base >= end {
			continue
		}
		last, _, err := s.lastRecord()
		if err != nil {
			return 0, err
		}
		if last > youngest {
			return min(end, s.base), nil
		}
	}
	return end, nil
}

// Clean compacts the log: it removes every record that has a later record with the same key, and the records of
// aborted transactions. Like Kafka's Cleaner, it first reads the dirty part to find the last offset of each key, and
// then rewrites the segments.
//
// Offsets do not change. Unlike in Kafka, removed batches leave no gap. An empty placeholder batch covers their
// offsets:
//
//	before:  [0 a=1] [1 b=1] [2 a=2] [3 b=2]
//	after:   [0-1 empty]     [2 a=2] [3 b=2]
//
// With gaps, recovery and followers could not distinguish compacted records from lost ones
// (docs/internals/design/partition-log.md#compaction).
//
// Appends and reads continue during a compaction, except for the moment when a segment file is replaced. If the log is
// truncated concurrently, Clean stops early without an error. A corrupt batch stops it with ErrCorruptBatch. It returns
// ErrStorage only if the log has failed.
func (l *Log) Clean(p CleanPolicy) (Cleaned, error) {
	l.cleaner.lock()
	defer l.cleaner.unlock()
	c := &compaction{l: l, p: p, window: make([]byte, scanWindowBytes), done: Cleaned{UpTo: l.cleaned.Load()}}
	l.writer.lock()
	err := l.writable()
	c.generation, c.v = l.generation.Load(), l.view.Load()
	c.p.UpTo = min(p.UpTo, l.producers.txns.oldestOpen()) // a truncation may have reopened a transaction
	l.writer.unlock()
	if err == nil {
		err = c.run()
	}
	return c.done, l.cleanError(err)
}

// cleanError converts an internal error to the result of Clean.
func (l *Log) cleanError(err error) error {
	switch {
	case err == nil, errors.Is(err, errLogChanged):
		return nil
	case l.closed.Load():
		return ErrClosed
	}
	return fmt.Errorf("compact %s: %w", l.dir, err)
}

// compaction is the state of one call of Clean.
type compaction struct {
	l *Log
	p CleanPolicy
	// v and generation are the expected state of the log. The compaction updates them after its own changes, so any
	// difference means a concurrent change.
	v          *view
	generation uint64
	window     []byte
	batch      []byte

	latest latestOffsets
	// end is the offset up to which latest covers the log.
	end int64
	// remembered holds the sorted last offsets of the batches and markers that the producer state needs.
	remembered []int64
	// aborted has the aborted transactions of the segment that is being read, sorted by abortEntry.compare.
	aborted []abortEntry
	// remains is indexed by producer id, and spans all segments of the compaction.
	remains map[int64]txnRemains
	// keepMarkers is true if no marker may be removed.
	keepMarkers bool
	done        Cleaned
}

// run performs the compaction. It collects keys only from the dirty part, but rewrites from the start of the log,
// because a new record can replace one that an earlier compaction kept. It advances CleanedOffset last, so an
// interrupted compaction is repeated.
//
// It rewrites the oldest segments first. So a key's old value is gone before its tombstone can be removed. In the other
// order, a crash between two segments could bring a deleted key back.
func (c *compaction) run() error {
	end, err := c.l.cleanable(c.v, c.p)
	from := max(c.l.cleaned.Load(), c.v.start)
	if err != nil || end <= from {
		return c.checkConflict(err)
	}
	// Flush first. Otherwise a power cut could lose a key's new record after its old one was removed. It could also
	// lose the marker, beyond end, on which the removal relied.
	if err := c.l.Flush(); err != nil {
		return c.checkConflict(err)
	}
	if err := c.buildOffsetMap(from, end); err != nil || c.end <= from {
		return c.checkConflict(err)
	}
	if err := c.rememberProducers(); err != nil {
		return c.checkConflict(err)
	}
	if err := c.raiseFloor(); err != nil {
		return c.checkConflict(err)
	}
	segments := c.v.from(c.v.start)
	// Until Retain has deleted the segments below the log start offset, a replay finds their records and needs their
	// markers.
	c.remains, c.keepMarkers = map[int64]txnRemains{}, c.p.KeepTombstones || len(segments) < len(c.v.segments)
	segments = segments[:len(segments)-1]
	for len(segments) > 0 && segments[0].base < c.end {
		n, err := c.rewrite(segments)
		if err != nil {
			return c.checkConflict(err)
		}
		segments = segments[n:]
	}
	if err := c.l.markCleaned(c.end, c.generation); err != nil {
		return c.checkConflict(err)
	}
	c.done.UpTo = c.end
	return nil
}

// checkConflict returns errLogChanged instead of err if the log has changed concurrently, because read errors are then
// expected.
func (c *compaction) checkConflict(err error) error {
	if err == nil || errors.Is(err, ErrStorage) || c.logChanged() == nil {
		return err
	}
	return errLogChanged
}

// logChanged returns errLogChanged if the log was truncated or has lost segments to retention during this compaction.
func (c *compaction) logChanged() error {
	if c.l.generation.Load() != c.generation || c.l.view.Load().segments[0] != c.v.segments[0] {
		return errLogChanged
	}
	return nil
}

// buildOffsetMap fills c.latest from the dirty part of the log.
//
// It stops only between batches, so the map can exceed MaxKeys by the keys of one batch. For example, the dirty part is
// 1000 to 5000 and the map is full at 3000. Then c.end is 3000, later batches stay unchanged, and the next Clean
// continues there.
func (c *compaction) buildOffsetMap(from, end int64) error {
	c.latest, c.end = latestOffsets{}, from
	for i, s := range c.v.sealed() {
		if c.v.segments[i+1].base <= from || s.base >= end {
			continue
		}
		if _, err := c.loadAborted(s); err != nil {
			return fmt.Errorf("read segment %d: %w", s.base, err)
		}
		err := c.visit(s, from, func(h recordbatch.Header, batch []byte) (bool, error) {
			if h.NextOffset() > end || len(c.latest) >= c.p.MaxKeys {
				end = c.end
				return false, nil
			}
			c.end = h.NextOffset()
			if _, aborted := c.abortOf(h); aborted || h.IsControl() || h.RecordCount == 0 {
				return true, nil
			}
			return true, c.p.Keys(batch, c.latest.add)
		})
		if err != nil {
			return fmt.Errorf("read segment %d: %w", s.base, err)
		}
	}
	return nil
}

// rememberProducers fills c.remembered. The headers of those batches must stay, so that a new replica can rebuild the
// producer state from the log. Kafka keeps only each producer's last batch; we keep all five that can be retried.
func (c *compaction) rememberProducers() error {
	ps, err := c.l.replay(c.v, c.end)
	if err != nil {
		return err
	}
	for _, p := range ps.byID {
		for _, b := range p.sent() {
			c.remembered = append(c.remembered, b.lastOffset)
		}
		if p.marker != nil {
			c.remembered = append(c.remembered, p.marker.offset)
		}
	}
	slices.Sort(c.remembered)
	return nil
}

// endOf returns the end offset of a sealed segment.
func (c *compaction) endOf(s *segment) int64 {
	return c.v.segments[slices.Index(c.v.segments, s)+1].base
}

// visit calls visitor for each batch of a sealed segment, starting with the one that contains from. It checks that
// offsets are consecutive, because the checksum does not cover them. The batch is valid only during the call.
func (c *compaction) visit(s *segment, from int64, visitor func(h recordbatch.Header, batch []byte) (more bool, err error)) error {
	return s.withFile(func(file vfs.File) error {
		w := s.walker(file, c.window, 0)
		for next := s.base; next < c.endOf(s); {
			h, err := w.header()
			if err != nil {
				return s.opts.suspect(next, fmt.Errorf("%w: at offset %d: %w", ErrCorruptBatch, next, err))
			}
			if err := c.v.checkPosition(h, next); err != nil {
				return s.opts.suspect(next, err)
			}
			next = h.NextOffset()
			if next > from {
				if err := c.read(file, w.position, h); err != nil {
					return s.opts.suspect(h.BaseOffset, err)
				}
				if more, err := visitor(h, c.batch); err != nil || !more {
					return err
				}
			}
			w.skip(h)
		}
		return nil
	})
}

// read reads a batch into c.batch and verifies its checksum.
func (c *compaction) read(file vfs.File, position int64, h recordbatch.Header) error {
	if c.l.ending.Load() {
		return ErrClosed
	}
	if err := c.p.Pace(h.Size()); err != nil {
		return err
	}
	if h.Size() > int64(c.l.opts.MaxBatchBytes) {
		return fmt.Errorf("%w: %d bytes, the limit is %d", ErrBatchTooLarge, h.Size(), c.l.opts.MaxBatchBytes)
	}
	c.batch = slices.Grow(c.batch[:0], int(h.Size()))[:h.Size()]
	if err := readFull(file, c.batch, position); err != nil {
		return err
	}
	return checkCRC(h, c.batch)
}
