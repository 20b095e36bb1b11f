package history

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sort"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// ErrNotKept is returned for an offset or time that is outside the history or in a hole.
var ErrNotKept = errors.New("not in the history")

// ErrBeforeRestore accompanies ErrNotKept if the requested point precedes a restore. No other node has it either.
var ErrBeforeRestore = errors.New("the cluster was restored after that point")

// Visit receives an entry and the images before and after it. It may keep the images but must not modify the entry.
type Visit func(before, after *fsm.Image, e *controllerv1.EntryApplied) error

// ErrStop ends a walk without an error.
var ErrStop = errors.New("stop")

// At returns the image that contains all records before the offset next. Batches are atomic, so an offset inside a
// batch is rounded up to the batch's end.
func (l *Log) At(ctx context.Context, next int64) (*fsm.Image, error) {
	segments := l.copySegments()
	i := sort.Search(len(segments), func(i int) bool { return segments[i].First > next }) - 1
	if i < 0 {
		return nil, tooOld(fmt.Sprintf("metadata offset %d", next-1), segments)
	}
	if next > segments[i].Next {
		return nil, fmt.Errorf("metadata offset %d is %w, which has %s", next-1, ErrNotKept, formatSpans(segments))
	}
	image, err := segments[i].at(ctx, next)
	if err != nil && l.noteDamage(segments[i], err) {
		return l.At(ctx, next) // retry without the damaged part
	}
	return image, err
}

// at implements Log.At for one segment.
func (s segment) at(ctx context.Context, next int64) (*fsm.Image, error) {
	image, err := s.base()
	if err != nil || image.NextOffset() == next {
		return image, err
	}
	_, image, err = s.findBatch(ctx, func(img *fsm.Image) bool { return img.NextOffset() >= next })
	return image, err
}

// findBatch returns the images before and after the first batch whose result satisfies reached. Both are nil if the
// segment has no such batch.
//
// It looks inside entries, because the controller puts unrelated changes into one entry if they arrive together.
func (s segment) findBatch(ctx context.Context, reached func(*fsm.Image) bool) (before, after *fsm.Image, err error) {
	err = s.walk(ctx, func(start, end *fsm.Image, e *controllerv1.EntryApplied) error {
		if !reached(end) {
			return nil
		}
		envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
		if err != nil {
			return err
		}
		before = start
		for i := range len(envelope.GetBatches()) - 1 {
			if after, _, err = foldBatch(before, envelope, i, e); err != nil {
				return err
			}
			if reached(after) {
				return ErrStop
			}
			before = after
		}
		after = end
		return ErrStop
	})
	return before, after, err
}

// OffsetAt returns the metadata offset after the last batch at or before timeMs (Unix milliseconds).
func (l *Log) OffsetAt(ctx context.Context, timeMs int64) (int64, error) {
	segments := l.copySegments()
	i := sort.Search(len(segments), func(i int) bool { return segments[i].FirstMs > timeMs }) - 1
	if i < 0 {
		return 0, tooOld("that time", segments)
	}
	before, _, err := segments[i].findBatch(ctx, func(img *fsm.Image) bool { return img.LastBatchTimeMs() > timeMs })
	if err != nil && l.noteDamage(segments[i], err) {
		return l.OffsetAt(ctx, timeMs) // retry without the damaged part
	}
	if before == nil {
		return segments[i].Next, err
	}
	return before.NextOffset(), err
}

// Walk visits the flushed entries in order, starting at the offset from. It skips holes and damaged blocks, so one
// entry's before image may differ from the previous entry's after image.
func (l *Log) Walk(ctx context.Context, from int64, visit Visit) error {
	stopped := false
	for _, s := range l.copySegments() {
		if s.Next <= from || stopped {
			continue
		}
		err := s.walk(ctx, func(before, after *fsm.Image, e *controllerv1.EntryApplied) error {
			if after.NextOffset() <= from {
				return nil
			}
			err := visit(before, after, e)
			stopped = errors.Is(err, ErrStop)
			return err
		})
		if err != nil && !l.noteDamage(s, err) {
			return err
		}
	}
	return nil
}

// tooOld returns the error for a point before the first segment. It adds ErrBeforeRestore if the history starts with a
// restored image, which has ancestors and no claim.
func tooOld(what string, segments []segment) error {
	err := fmt.Errorf("%s is %w, which has %s", what, ErrNotKept, formatSpans(segments))
	if len(segments) == 0 {
		return err
	}
	first, unread := segments[0].base()
	if unread != nil || first.ClaimOffset() >= 0 || len(first.Lineage().Ancestors) == 0 {
		return err
	}
	return fmt.Errorf("%w: %w", err, ErrBeforeRestore)
}

// formatSpans lists the available ranges, for example "metadata offsets 0 to 41, 90 to 120".
func formatSpans(segments []segment) string {
	if len(segments) == 0 {
		return "nothing"
	}
	var parts []string
	for i := 0; i < len(segments); {
		first, last := segments[i], segments[i]
		for i++; i < len(segments) && segments[i].First == last.Next && segments[i].Lineage == last.Lineage; i++ {
			last = segments[i]
		}
		parts = append(parts, fmt.Sprintf("%d to %d", first.First-1, last.Next-1))
	}
	return "metadata offsets " + strings.Join(parts, ", ")
}

// base reads the segment's base image.
func (s segment) base() (*fsm.Image, error) {
	decoder, err := newDecoder()
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	f, _, img, err := openSegment(s.path, decoder)
	if err != nil {
		return nil, headDamage(err)
	}
	return img, f.Close()
}

// headDamage turns a decoding error of openSegment into a damagedError.
func headDamage(err error) error {
	if _, ok := errors.AsType[*os.PathError](err); ok {
		return err // deleted by retention, or an I/O error
	}
	return &damagedError{next: -1, err: err}
}

// walk visits the segment's entries up to s.Next, or until visit returns ErrStop.
func (s segment) walk(ctx context.Context, visit Visit) error {
	decoder, err := newDecoder()
	if err != nil {
		return err
	}
	defer decoder.Close()
	f, r, img, err := openSegment(s.path, decoder)
	if err != nil {
		return headDamage(err)
	}
	defer f.Close()
	for img.NextOffset() < s.Next {
		if img, err = walkBlock(ctx, r, decoder, img, visit); err != nil {
			if errors.Is(err, ErrStop) {
				return nil
			}
			return fmt.Errorf("%s: %w", s.path, err)
		}
	}
	return nil
}

// walkBlock visits the entries of the next block.
func walkBlock(ctx context.Context, r *bufio.Reader, decoder *zstd.Decoder, img *fsm.Image, visit Visit) (*fsm.Image, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	entries, err := readEntries(r, decoder)
	if err != nil {
		return nil, damagedAt(img.NextOffset(), "%w", err)
	}
	for _, e := range entries {
		after, err := follow(img, e)
		if err != nil {
			return nil, damagedAt(img.NextOffset(), "%w", err)
		}
		if err := visit(img, after, e); err != nil {
			return nil, err
		}
		img = after
	}
	return img, nil
}

// readEntries reads the next block.
func readEntries(r *bufio.Reader, decoder *zstd.Decoder) ([]*controllerv1.EntryApplied, error) {
	kind, payload, err := readFrame(r)
	switch {
	case errors.Is(err, io.EOF):
		return nil, errTorn
	case err != nil:
		return nil, err
	case kind != frameBlock:
		return nil, fmt.Errorf("got a frame of kind %d, want a block", kind)
	}
	return decodeBlock(payload, decoder)
}
