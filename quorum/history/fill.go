package history

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

var (
	// ErrMismatch is returned when entries are not consecutive or do not produce the image after the hole.
	ErrMismatch = errors.New("entries do not match the local history")
	// ErrOverLimit is returned when the missing entries would exceed Options.MaxBytes. Retention would delete them
	// again.
	ErrOverLimit = errors.New("the missing entries would exceed metadata.history.retention.bytes")
)

// fillSuffix marks an unverified segment. Open deletes such files.
const fillSuffix = ".fill" + tempSuffix

// Fill collects the entries of a hole in temporary files. Readers do not see them until Verify and Recorder.Install
// have succeeded. A Fill is not safe for concurrent use.
type Fill struct {
	log        *Log
	hole       Hole
	image      *fsm.Image // state after the last added entry
	wantDigest fsm.Digest // digest of the image after the hole
	remaining  int64      // bytes that may still be written
	done       []segment  // segments written so far; their files still have fillSuffix
	file       *os.File   // open file of the last segment, or nil
}

// Fill starts filling a hole. The caller must discard or install the result.
func (l *Log) Fill(ctx context.Context, h Hole) (*Fill, error) {
	remaining, err := l.bytesAvailable(h)
	if err != nil {
		return nil, err
	}
	before, err := l.At(ctx, h.From)
	if err != nil {
		return nil, err
	}
	return l.fillAfter(ctx, h, before, remaining)
}

// fillAfter starts filling the hole that follows the image before. It may write up to remaining bytes.
func (l *Log) fillAfter(ctx context.Context, h Hole, before *fsm.Image, remaining int64) (*Fill, error) {
	after, err := l.At(ctx, h.Next)
	if err != nil {
		return nil, err
	}
	if before.Lineage().ID != h.Lineage || after.Lineage().ID != h.Lineage {
		return nil, fmt.Errorf("%s: %w", h, ErrNotKept)
	}
	return &Fill{log: l, hole: h, image: before, wantDigest: after.Digest(), remaining: remaining}, nil
}

// bytesAvailable returns Options.MaxBytes minus the size of the segments after the hole.
func (l *Log) bytesAvailable(h Hole) (int64, error) {
	remaining := l.o.MaxBytes
	for _, s := range l.copySegments() {
		if s.First >= h.Next {
			remaining -= s.Bytes
		}
	}
	if remaining <= 0 {
		return 0, ErrOverLimit
	}
	return remaining, nil
}

// Next returns the first metadata offset that is still missing.
func (f *Fill) Next() int64 { return f.image.NextOffset() }

// Complete reports whether all missing entries have been added.
func (f *Fill) Complete() bool { return f.Next() == f.hole.Next }

// Add adds a piece, which must contain the offset Next. Entries outside the missing range are skipped.
func (f *Fill) Add(p Piece) error {
	if p.First > f.Next() || p.Next <= f.Next() {
		return fmt.Errorf("%w: got metadata offsets %d to %d, want a range that includes %d",
			ErrMismatch, p.First, p.Next-1, f.Next())
	}
	entries, err := p.Entries()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMismatch, err)
	}
	b := block{}
	for _, e := range entries {
		if e.GetFirstMetadataOffset() < f.Next() {
			continue
		}
		if f.Complete() {
			break
		}
		if err := f.fold(&b, e); err != nil {
			return err
		}
	}
	return f.write(b)
}

// fold applies e, checks the digest that it carries, and adds it to b.
func (f *Fill) fold(b *block, e *controllerv1.EntryApplied) error {
	envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
	if err != nil {
		return fmt.Errorf("%w: entry at metadata offset %d: %w", ErrMismatch, e.GetFirstMetadataOffset(), err)
	}
	r, err := followEnvelope(f.image, envelope, e)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrMismatch, err)
	case r.Alarm != nil:
		return fmt.Errorf("%w: before the entry at metadata offset %d: %w", ErrMismatch, e.GetFirstMetadataOffset(), r.Alarm)
	case r.Image.NextOffset() > f.hole.Next:
		return fmt.Errorf("%w: the entry at metadata offset %d ends at %d, but the hole ends at %d",
			ErrMismatch, e.GetFirstMetadataOffset(), r.Image.NextOffset()-1, f.hole.Next-1)
	}
	if err := b.add(e, r.Image.NextOffset(), r.Image.LastBatchTimeMs()); err != nil {
		return err
	}
	if f.file == nil {
		if err := f.begin(); err != nil {
			return err
		}
	}
	f.image = r.Image
	return nil
}

// begin starts a segment with the current image as its base.
func (f *Fill) begin() error {
	path := segmentPath(f.log.o.Dir, f.image.NextOffset())
	size, err := writeBase(path+fillSuffix, f.image, f.log.encoder)
	if err != nil {
		return errors.Join(err, disk.RemoveIfExists(path+fillSuffix))
	}
	f.done = append(f.done, segment{path: path, Span: headOf(f.image).span(size)})
	f.remaining -= size
	f.file, err = os.OpenFile(path+fillSuffix, os.O_WRONLY|os.O_APPEND, 0)
	return err
}

// write appends b to the current segment and closes the segment if it is full.
func (f *Fill) write(b block) error {
	if len(b.entries) == 0 {
		return nil
	}
	frame := appendFrame(nil, frameBlock, b.payload(f.log.encoder))
	if f.remaining -= int64(len(frame)); f.remaining < 0 {
		return ErrOverLimit
	}
	if _, err := f.file.Write(frame); err != nil {
		return err
	}
	last := &f.done[len(f.done)-1]
	last.Next, last.LastMs, last.Bytes = b.next, b.timeMs, last.Bytes+int64(len(frame))
	if last.Bytes < f.log.o.SegmentBytes {
		return nil
	}
	return f.end()
}

// end syncs and closes the current segment.
func (f *Fill) end() error {
	if f.file == nil {
		return nil
	}
	err := errors.Join(f.file.Sync(), f.file.Close())
	f.file = nil
	return err
}

// Verify syncs the files and checks that the entries produce the image after the hole.
func (f *Fill) Verify() error {
	if err := f.end(); err != nil {
		return err
	}
	if !f.Complete() {
		return fmt.Errorf("%w: the entries stop before metadata offset %d, but the hole ends at %d",
			ErrMismatch, f.Next(), f.hole.Next-1)
	}
	if got := f.image.Digest(); got != f.wantDigest {
		return fmt.Errorf("%w: got digest %s at metadata offset %d, want %s", ErrMismatch, got, f.hole.Next, f.wantDigest)
	}
	return nil
}

// Discard deletes the temporary files. It does nothing after a successful install.
func (f *Fill) Discard() error {
	var errs []error
	if f.file != nil {
		errs = append(errs, f.file.Close())
		f.file = nil
	}
	for _, s := range f.done {
		errs = append(errs, disk.RemoveIfExists(s.path+fillSuffix))
	}
	f.done = nil
	return errors.Join(errs...)
}

// install renames verified segments into the log. Only the writer may call it. A crash part-way leaves a smaller hole.
func (l *Log) install(f *Fill) error {
	for len(f.done) > 0 {
		s := f.done[0]
		if err := os.Rename(s.path+fillSuffix, s.path); err != nil {
			return err
		}
		f.done = f.done[1:]
		l.insert(s)
	}
	return disk.SyncDir(l.o.Dir)
}

// insert adds s in offset order. It replaces an empty segment before the hole, which has the same path.
func (l *Log) insert(s segment) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments = slices.DeleteFunc(slices.Clone(l.segments), func(old segment) bool { return old.path == s.path })
	at := sort.Search(len(l.segments), func(i int) bool { return l.segments[i].First > s.First })
	l.segments = slices.Insert(l.segments, at, s)
	delete(l.damage, s.path)
}
