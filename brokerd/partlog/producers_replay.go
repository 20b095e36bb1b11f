package partlog

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/internal/disk"
)

// loadProducers rebuilds the state that appends extend, for a log that ends at end. l.writer must be held, or the log
// must not be in use yet.
func (l *Log) loadProducers(v *view, end int64) error {
	ps, err := l.replay(v, end)
	if err != nil {
		return err
	}
	l.producers = ps
	l.publishUndecided()
	_, err = l.abortsOf(v, len(v.segments)-1)
	return err
}

// replay rebuilds the producer state at offset end from the newest usable snapshot and the batches after it. It changes
// nothing in the log, because compaction uses it too.
//
// The state cannot be rolled back, because each new batch pushes an old one out. So a truncation also replays. With
// snapshots at 1000 and 2000, a truncation to 1700 loads the first and applies the batches from 1000 to 1699.
//
// Replayed producers count as seen now. A restart can therefore delay their expiration.
//
// A corrupt batch normally costs only duplicate detection. While a transaction is open it is an error, because it may
// hide the marker. Segments below the log start offset are exempt: they may never have been flushed.
func (l *Log) replay(v *view, end int64) (*producers, error) {
	ps, from, err := l.newestSnapshot(v.segments[0].base, end)
	if err != nil {
		return nil, err
	}
	nowMs := l.opts.Now().UnixMilli()
	reached := NoOffset
	first := v.indexOf(v.start)
	for i, s := range v.segments {
		if from == end || i+1 < len(v.segments) && v.segments[i+1].base <= from {
			continue
		}
		if reached != NoOffset && reached != s.base {
			// There is a gap, which is possible only below the start offset. Discard the state so far: its sequence
			// numbers are outdated and would reject valid batches.
			ps = newProducers(l.opts.MaxProducers)
		}
		reached, err = s.replay(from, end, func(h recordbatch.Header, marker *recordbatch.Marker) {
			if ps.update(h, nowMs); inTransaction(h) {
				ps.updateTransaction(h, marker, nowMs)
			}
		})
		if err != nil && (!errors.Is(err, ErrCorruptBatch) || len(ps.txns.open) > 0 && i >= first) {
			return nil, err
		}
	}
	ps.expire(l.opts.Now(), l.opts.ProducerExpiration)
	return ps, nil
}

// newestSnapshot returns the newest readable snapshot between first and end, and its offset. An older snapshot is
// useless, because the batches after it have been deleted.
func (l *Log) newestSnapshot(first, end int64) (*producers, int64, error) {
	if ps, err := readSnapshot(l.opts.FS, l.dir, end, l.opts.MaxProducers); err == nil {
		return ps, end, nil // after a clean close, which saves listing the directory
	}
	offsets, err := l.snapshotOffsets()
	if err != nil {
		return nil, 0, err
	}
	for _, offset := range slices.Backward(offsets) {
		if offset < first || offset > end {
			continue
		}
		ps, err := readSnapshot(l.opts.FS, l.dir, offset, l.opts.MaxProducers)
		if err == nil {
			return ps, offset, nil
		}
		if !errors.Is(err, disk.ErrDamaged) && !errors.Is(err, ErrUnsupportedVersion) && !isNotExist(err) {
			return nil, 0, err
		}
	}
	return newProducers(l.opts.MaxProducers), first, nil
}

// replay calls apply for the segment's batches between from and end. marker is nil unless the batch is one. It returns
// the offset that it reached, also with ErrCorruptBatch.
func (s *segment) replay(from, end int64, apply func(h recordbatch.Header, marker *recordbatch.Marker)) (reached int64, err error) {
	var at indexEntry
	if from > s.base {
		if at, err = s.seekEntry(from); err != nil {
			return s.base, err
		}
	}
	reached = s.base + int64(at.relative)
	err = s.scan(int64(at.position), func(w *walker) error {
		for reached < end {
			h, err := w.headerAt(reached)
			if errors.Is(err, io.EOF) || err == nil && h.LastOffset() >= end {
				return nil
			}
			if err == nil && h.BaseOffset >= from {
				var marker *recordbatch.Marker
				if marker, err = w.marker(h); !mayBeMarker(h) {
					err = s.opts.checkInScan(w, h)
				}
				if err == nil {
					apply(h, marker)
				}
			}
			if err != nil {
				return fmt.Errorf("replay segment %d at offset %d: %w", s.base, reached, s.opts.suspect(reached, err))
			}
			w.skip(h)
			reached = h.NextOffset()
		}
		return nil
	})
	return reached, err
}

// snapshotOffsets returns the sorted offsets of the producer snapshots on disk.
func (l *Log) snapshotOffsets() ([]int64, error) {
	names, err := l.opts.FS.ReadDir(l.dir)
	if err != nil {
		return nil, err
	}
	return offsetsOf(names, snapshotSuffix), nil
}

// offsetsOf returns the sorted offsets in the file names that have the given suffix.
func offsetsOf(names []string, suffix string) []int64 {
	var offsets []int64
	for _, name := range names {
		digits, ok := strings.CutSuffix(name, suffix)
		if !ok || len(digits) != offsetDigits {
			continue
		}
		if offset, err := strconv.ParseInt(digits, 10, 64); err == nil && offset >= 0 && digits[0] != '+' {
			offsets = append(offsets, offset)
		}
	}
	slices.Sort(offsets)
	return offsets
}

// offsetDigits is how many digits an offset has in a file's name.
const offsetDigits = 20

// removeSnapshots deletes the producer snapshots for which the function returns true.
func (l *Log) removeSnapshots(which func(offset int64) bool) error {
	offsets, err := l.snapshotOffsets()
	if err != nil {
		return err
	}
	for _, offset := range offsets {
		if which(offset) {
			if err := removeFile(l.opts.FS, snapshotName(l.dir, offset)); err != nil {
				return err
			}
		}
	}
	return nil
}
