// Package history stores the entries that a quorum node has applied, for longer than Raft keeps them. It lets `skiff
// history` and `skiff explain` show past metadata and the reason for each change.
//
// A [Log] is a sequence of segment files. Each starts with a base image, followed by consecutive entries. The
// [Recorder] follows the node's feed and is the only writer. Readers see flushed entries and take no lock during I/O.
//
// A [Hole] appears when the node catches up from a snapshot, or when a file is damaged. The [Backfiller] downloads the
// missing entries from other nodes into a [Fill]. They join the log only if they turn the image before the hole into
// the image after it.
//
// The history is not part of the replicated state. A node keeps working if it is damaged or lost.
// docs/internals/formats/history.md describes the files.
package history

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/klauspost/compress/zstd"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Defaults for Options.
const (
	DefaultMaxBytes     = 1 << 30
	DefaultMaxAge       = 30 * 24 * time.Hour
	DefaultSegmentBytes = 64 << 20
	// blockBytes is the amount of pending entries that triggers a flush.
	blockBytes = 256 << 10
)

// Options configures a Log. Zero values select the defaults.
type Options struct {
	// Dir holds the segments. It is created if it is missing.
	Dir string
	// MaxBytes limits the total size. The oldest segments are deleted first, and the newest is always kept.
	MaxBytes int64
	// MaxAge is how long a segment is kept after its last entry.
	MaxAge time.Duration
	// SegmentBytes is the size at which a new segment starts.
	SegmentBytes int64
	Logger       hclog.Logger
}

func (o Options) withDefaults() Options {
	if o.MaxBytes <= 0 {
		o.MaxBytes = DefaultMaxBytes
	}
	if o.MaxAge <= 0 {
		o.MaxAge = DefaultMaxAge
	}
	if o.SegmentBytes <= 0 {
		o.SegmentBytes = min(DefaultSegmentBytes, max(o.MaxBytes/4, 1))
	}
	if o.Logger == nil {
		o.Logger = hclog.NewNullLogger()
	}
	return o
}

// Log is the history on disk. Only the writer goroutine may call Begin, Append, Flush, Sync, Retain, Abandon, Image and
// Close. The other methods are safe for concurrent use.
type Log struct {
	o       Options
	encoder *zstd.Encoder

	// Owned by the writer goroutine.
	image   *fsm.Image // state after the last appended entry; nil without a segment
	file    *os.File   // the active segment, or nil
	pending block      // appended and not yet written
	written bool       // file has unsynced data

	// mu guards the following. It is never held across I/O.
	mu sync.Mutex
	// segments is sorted by metadata offset and covers flushed entries only.
	segments []segment
	damage   damageMap
}

// Open opens the history and truncates a torn write at the end of the newest segment. Older segments are verified when
// they are read.
func Open(o Options) (*Log, error) {
	o = o.withDefaults()
	if err := disk.MkdirAll(o.Dir); err != nil {
		return nil, err
	}
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		return nil, err
	}
	l := &Log{o: o, encoder: encoder, damage: damageMap{}}
	if err := l.load(); err != nil {
		return nil, fmt.Errorf("open the history in %s: %w", o.Dir, err)
	}
	return l, nil
}

// load lists the segments. It skips unreadable ones without deleting them.
func (l *Log) load() error {
	offsets, leftovers, err := segmentFiles(l.o.Dir)
	if err != nil {
		return err
	}
	for _, name := range leftovers {
		if err := os.Remove(filepath.Join(l.o.Dir, name)); err != nil {
			return err
		}
	}
	for _, first := range offsets {
		s, err := skim(segmentPath(l.o.Dir, first))
		if err != nil {
			l.o.Logger.Warn("skipping unreadable history segment", "error", err)
			continue
		}
		l.segments = append(l.segments, s)
	}
	return l.loadLast()
}

// loadLast finds the newest segment with a readable base image, and resumes writing after its last valid block.
func (l *Log) loadLast() error {
	decoder, err := newDecoder()
	if err != nil {
		return err
	}
	defer decoder.Close()
	for n := len(l.segments) - 1; n >= 0; n-- {
		s, err := scan(l.segments[n].path, decoder)
		if err != nil {
			l.o.Logger.Warn("skipping unreadable history segment", "error", err)
			l.segments = l.segments[:n]
			continue
		}
		if s.fault != nil {
			l.o.Logger.Warn("truncating history segment after its last valid block",
				"path", s.path, "next_metadata_offset", s.Next, "error", s.fault)
		}
		l.segments[n] = s.segment
		return l.resume(s)
	}
	return nil
}

// resume opens the segment for appending.
func (l *Log) resume(last *scanned) error {
	f, err := os.OpenFile(last.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	if err := f.Truncate(last.Bytes); err != nil {
		return errors.Join(err, f.Close())
	}
	if _, err := f.Seek(last.Bytes, 0); err != nil {
		return errors.Join(err, f.Close())
	}
	l.file, l.image = f, last.image
	return nil
}

// Image returns the image after the last appended entry, or nil if no segment is open.
func (l *Log) Image() *fsm.Image { return l.image }

// Spans returns the range of each segment, oldest first.
func (l *Log) Spans() []Span {
	segments := l.copySegments()
	spans := make([]Span, 0, len(segments))
	for _, s := range segments {
		spans = append(spans, s.Span)
	}
	return spans
}

// copySegments returns the current segments without their damaged parts.
func (l *Log) copySegments() []segment {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.damage.apply(l.segments)
}

// Begin closes the active segment and starts a new one with img as its base.
func (l *Log) Begin(img *fsm.Image) error {
	if err := l.finish(); err != nil {
		return err
	}
	s, err := create(l.o.Dir, img, l.encoder)
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.segments = slices.DeleteFunc(l.segments, func(old segment) bool { return old.path == s.path })
	l.segments = append(l.segments, s)
	delete(l.damage, s.path)
	l.mu.Unlock()
	return l.resume(&scanned{segment: s, image: img})
}

// finish syncs and closes the active segment.
func (l *Log) finish() error {
	if l.file == nil {
		return nil
	}
	err := errors.Join(l.Sync(), l.file.Close())
	l.file = nil
	return err
}

// Append buffers the next entry. It flushes when the buffer reaches blockBytes.
func (l *Log) Append(e *controllerv1.EntryApplied) error {
	img, err := follow(l.image, e)
	if err != nil {
		return err
	}
	if err := l.pending.add(e, img.NextOffset(), img.LastBatchTimeMs()); err != nil {
		return err
	}
	l.image = img
	if len(l.pending.entries) < blockBytes {
		return nil
	}
	return l.Flush()
}

// Flush writes the buffered entries, which makes them visible to readers. It starts a new segment if the active one is
// full.
func (l *Log) Flush() error {
	if len(l.pending.entries) == 0 {
		return nil
	}
	frame := appendFrame(nil, frameBlock, l.pending.payload(l.encoder))
	if _, err := l.file.Write(frame); err != nil {
		return fmt.Errorf("write the history: %w", err)
	}
	l.written = true
	l.mu.Lock()
	last := &l.segments[len(l.segments)-1]
	last.Next, last.LastMs, last.Bytes = l.pending.next, l.pending.timeMs, last.Bytes+int64(len(frame))
	full := last.Bytes >= l.o.SegmentBytes
	l.mu.Unlock()
	l.pending = block{}
	if !full {
		return nil
	}
	return l.Begin(l.image)
}

// Sync flushes and makes all appended entries durable.
func (l *Log) Sync() error {
	if err := l.Flush(); err != nil || !l.written {
		return err
	}
	if err := l.file.Sync(); err != nil {
		return fmt.Errorf("sync the history: %w", err)
	}
	l.written = false
	return nil
}

// Retain deletes the segments that exceed the size or age limit, except the newest. It returns how many it deleted.
func (l *Log) Retain(now time.Time) (int, error) {
	l.mu.Lock()
	segments := slices.Clone(l.segments) // not copySegments: damaged segments use disk space too
	l.mu.Unlock()
	bytes := int64(0)
	for _, s := range segments {
		bytes += s.Bytes
	}
	oldest := now.Add(-l.o.MaxAge).UnixMilli()
	removed := 0
	for _, s := range segments[:max(len(segments)-1, 0)] {
		if bytes <= l.o.MaxBytes && s.LastMs >= oldest {
			break
		}
		if err := os.Remove(s.path); err != nil {
			return removed, err
		}
		bytes -= s.Bytes
		removed++
		l.mu.Lock()
		l.segments = slices.DeleteFunc(slices.Clone(l.segments), func(old segment) bool { return old.path == s.path })
		delete(l.damage, s.path)
		l.mu.Unlock()
	}
	return removed, nil
}

// Abandon drops the buffered entries and closes the active segment after a disk error. Call Begin before appending
// again.
func (l *Log) Abandon() {
	if l.file != nil {
		l.file.Close()
	}
	l.file, l.image, l.pending, l.written = nil, nil, block{}, false
}

// Close syncs the buffered entries and closes the log.
func (l *Log) Close() error { return l.finish() }

// Hole is a range of metadata offsets that is missing between two segments of the same lineage.
type Hole struct {
	// The missing range is [From, Next).
	From, Next int64
	Lineage    fsm.LineageID
}

// String describes the missing range.
func (h Hole) String() string {
	return fmt.Sprintf("metadata offsets %d to %d of lineage %s", h.From, h.Next-1, h.Lineage)
}

// Holes returns the holes, oldest first. The jump in offsets at a restore is not a hole, because those entries never
// existed.
func (l *Log) Holes() []Hole {
	var holes []Hole
	segments := l.copySegments()
	for i := 1; i < len(segments); i++ {
		before, after := segments[i-1], segments[i]
		if before.Lineage == after.Lineage && before.Next < after.First {
			holes = append(holes, Hole{From: before.Next, Next: after.First, Lineage: before.Lineage})
		}
	}
	return holes
}
