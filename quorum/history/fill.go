package history

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/disk"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Errors of a Fill.
var (
	// ErrMismatch is returned for entries that are not those of this history: what they lead to is not what is behind the hole,
	// or they do not follow one another.
	ErrMismatch = errors.New("these are not the entries that are missing")
	// ErrOverLimit is returned when what is filled in would be removed at once, because the bounds leave no room for it.
	ErrOverLimit = errors.New("the history's bound leaves no room for the entries that are missing")
)

// fillSuffix marks a segment that is not verified yet. What is left of one after a crash is removed at the next start.
const fillSuffix = ".fill" + tempSuffix

// Fill gathers the entries of a hole beside the history. They become a part of it all at once, when they lead from the image
// before the hole to the image behind it. One goroutine uses it; nothing that readers or the writer see changes before Install.
type Fill struct {
	log        *Log
	hole       Hole
	image      *fsm.Image // after the last entry that was added
	wantDigest fsm.Digest // of the image after the hole
	remaining  int64      // bytes that may still be written
	done       []segment  // complete, each at its path with fillSuffix
	file       *os.File   // of the last of them; nil when none is open
}

// Fill begins to fill a hole. Discard or Install ends it.
func (l *Log) Fill(ctx context.Context, h Hole) (*Fill, error) {
	remaining, err := l.bytesAvailable(h)
	if err != nil {
		return nil, err
	}
	after, err := l.At(ctx, h.Next)
	if err != nil {
		return nil, err
	}
	before, err := l.At(ctx, h.From)
	if err != nil {
		return nil, err
	}
	if before.Lineage().ID != h.Lineage || after.Lineage().ID != h.Lineage {
		return nil, fmt.Errorf("%s: %w", h, ErrNotKept)
	}
	return &Fill{log: l, hole: h, image: before, wantDigest: after.Digest(), remaining: remaining}, nil
}

// bytesAvailable is how much the bound leaves for what is before a hole's end.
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

// Next is the metadata offset of the first entry that is still missing.
func (f *Fill) Next() int64 { return f.image.NextOffset() }

// Complete tells that no entry is missing any more.
func (f *Fill) Complete() bool { return f.Next() == f.hole.Next }

// Add takes a piece that holds the next entry. Entries before it and behind the hole are left out.
func (f *Fill) Add(p Piece) error {
	if p.First > f.Next() || p.Next <= f.Next() {
		return fmt.Errorf("%w: a piece from metadata offset %d to %d, want one with %d", ErrMismatch, p.First, p.Next-1, f.Next())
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

// fold folds an entry as the node itself would have, its digest included.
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
		return fmt.Errorf("%w: the entry at metadata offset %d reaches to %d, the hole ends at %d",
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

// begin starts a segment at the image.
func (f *Fill) begin() error {
	path := segmentPath(f.log.o.Dir, f.image.NextOffset())
	size, err := writeBase(path+fillSuffix, f.image, f.log.encoder)
	if err != nil {
		return errors.Join(err, removeIfThere(path+fillSuffix))
	}
	f.done = append(f.done, segment{path: path, Span: headOf(f.image).span(size)})
	f.remaining -= size
	f.file, err = os.OpenFile(path+fillSuffix, os.O_WRONLY|os.O_APPEND, 0)
	return err
}

// write writes what was folded, and ends the segment when it is full.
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

// end makes the segment that is being written durable.
func (f *Fill) end() error {
	if f.file == nil {
		return nil
	}
	err := errors.Join(f.file.Sync(), f.file.Close())
	f.file = nil
	return err
}

// Verify ends the writing, and tells whether the entries lead to the image behind the hole.
func (f *Fill) Verify() error {
	if err := f.end(); err != nil {
		return err
	}
	if !f.Complete() {
		return fmt.Errorf("%w: they end before metadata offset %d, the hole ends at %d", ErrMismatch, f.Next(), f.hole.Next-1)
	}
	if got := f.image.Digest(); got != f.wantDigest {
		return fmt.Errorf("%w: they lead to digest %s at metadata offset %d, the image behind the hole has %s", ErrMismatch, got, f.hole.Next, f.wantDigest)
	}
	return nil
}

// Discard removes what was gathered.
func (f *Fill) Discard() error {
	var errs []error
	if f.file != nil {
		errs = append(errs, f.file.Close())
		f.file = nil
	}
	for _, s := range f.done {
		errs = append(errs, removeIfThere(s.path+fillSuffix))
	}
	f.done = nil
	return errors.Join(errs...)
}

// install makes verified segments a part of the history. It is the writer's. A crash between two of them leaves a smaller hole.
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

// insert puts a segment in its place. An empty one before the hole has the same path and is replaced.
func (l *Log) insert(s segment) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments = slices.DeleteFunc(slices.Clone(l.segments), func(old segment) bool { return old.path == s.path })
	at := sort.Search(len(l.segments), func(i int) bool { return l.segments[i].First > s.First })
	l.segments = slices.Insert(l.segments, at, s)
	delete(l.damage, s.path)
}
