// Package past holds the recent history of a cluster's public metadata in memory. It does no I/O: live.View feeds a
// [Builder], and each request reads one immutable [Moment].
//
// The history is a list of blocks. A block has an image at each end, and a step for each batch between them:
//
//	image  step step ... step  image  step step ...  image   (gap)   image  step  image
//
// The image at a moment is the first image of its block with the earlier steps folded in. So no moment costs more
// than [Limits.BlockRecords] records, and neighbouring images share what did not change. A step also stores what its
// batch changed, so that lists of changes need no image.
package past

import (
	"errors"
	"fmt"
	"iter"
	"sort"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// ErrNotHeld is returned for a moment that is older than the history in memory, newer, or in a gap.
var ErrNotHeld = errors.New("the moment is not in memory")

// Timeline is the history up to some moment. It is immutable, and safe for concurrent use.
type Timeline struct {
	blocks []block // never empty
	now    func() *Moment
	memo   *memo
	// marks is the latest result of Marks. A drag asks for the same window many times.
	marks atomic.Pointer[windowMarks]
}

// anchorSteps is the distance between the places of memo.image in a block.
const anchorSteps = 128

// memo holds the latest results of all timelines of one history. The next request starts from them.
type memo struct {
	// image lies up to anchorSteps before the latest moment, so that the next step is cheap in both directions.
	image   atomic.Pointer[fsm.Image]
	summary atomic.Pointer[Summary]
}

// Point is a place on the time line.
type Point struct {
	Offset int64     `json:"metadata_offset"`
	Time   time.Time `json:"time"`
}

// Moment is the cluster at one metadata offset. It is immutable, and safe for concurrent use.
type Moment struct {
	// Image is [fsm.Image.Public].
	Image *fsm.Image `json:"-"`
	// Offset is that of the last record in Image, and Time is the time of its batch.
	Offset int64     `json:"metadata_offset"`
	Time   time.Time `json:"time"`
	// Live is set if the moment was asked for as "now".
	Live bool `json:"live"`
	// Previous and Next are the offsets of the neighbouring changes, or -1.
	Previous int64 `json:"previous"`
	Next     int64 `json:"next"`
	// NextTime is the time of the change at Next, or zero.
	NextTime time.Time `json:"next_time,omitzero"`
	// GapFollows is set if a gap lies before Next, so the moment may have ended before NextTime.
	GapFollows bool `json:"gap_follows,omitempty"`
	// Oldest and Newest are the ends of the time line.
	Oldest Point `json:"oldest"`
	Newest Point `json:"newest"`

	timeline *Timeline
	summary  func() *Summary
}

func timeOf(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

// start returns the point of the base image. The first image of a lineage has no time of its own.
func (b *block) start() Point {
	if b.base.ClaimOffset() < 0 && len(b.steps) > 0 {
		return Point{b.base.AppliedOffset(), timeOf(b.steps[0].timeMs)}
	}
	return pointOf(b.base)
}

func pointOf(img *fsm.Image) Point { return Point{img.AppliedOffset(), timeOf(img.LastBatchTimeMs())} }

// upTo returns the number of steps that end at or before the offset.
func (b *block) upTo(offset int64) int {
	return sort.Search(len(b.steps), func(i int) bool { return b.steps[i].last > offset })
}

// Image returns the newest image.
func (t *Timeline) Image() *fsm.Image { return t.blocks[len(t.blocks)-1].end }

// Now returns the newest moment.
func (t *Timeline) Now() *Moment { return t.now() }

// At returns the moment of a metadata offset. Batches are atomic, so an offset inside one means its end.
func (t *Timeline) At(offset int64) (*Moment, error) {
	i := sort.Search(len(t.blocks), func(i int) bool { return t.blocks[i].end.AppliedOffset() >= offset })
	if i == len(t.blocks) || offset < t.blocks[i].base.AppliedOffset() {
		return nil, ErrNotHeld
	}
	b := &t.blocks[i]
	if offset == b.base.AppliedOffset() {
		return t.Of(b.base), nil
	}
	return t.after(b, b.upTo(offset-1)+1)
}

// AtTime returns the moment after the last change at or before a time.
func (t *Timeline) AtTime(at time.Time) (*Moment, error) {
	for i := len(t.blocks) - 1; i >= 0; i-- {
		b := &t.blocks[i]
		if b.start().Time.After(at) {
			continue
		}
		if i+1 < len(t.blocks) && at.UnixMilli() > b.end.LastBatchTimeMs() {
			if gap, _ := t.gapBefore(i + 1); gap.Kind == GapMissing {
				return nil, ErrNotHeld
			}
		}
		return t.after(b, sort.Search(len(b.steps), func(i int) bool { return b.steps[i].timeMs > at.UnixMilli() }))
	}
	if first := t.blocks[0].base; first.AppliedOffset() == 0 { // the time precedes the cluster
		return t.Of(first), nil
	}
	return nil, ErrNotHeld
}

// after returns the moment after the first n steps of a block.
func (t *Timeline) after(b *block, n int) (*Moment, error) {
	if n == len(b.steps) {
		return t.Of(b.end), nil
	}
	img, done, anchor := b.base, 0, n-n%anchorSteps
	last := t.memo.image.Load()
	if last != nil && last.NextOffset() > img.NextOffset() && last.NextOffset() <= b.steps[anchor].first {
		img, done = last, b.upTo(last.AppliedOffset())
	}
	img, err := fold(img, b.steps[done:anchor])
	if err == nil {
		t.memo.image.Store(img)
		img, err = fold(img, b.steps[anchor:n])
	}
	if err != nil {
		return nil, fmt.Errorf("fold the history up to metadata offset %d: %w", b.steps[n].first-1, err)
	}
	return t.Of(img), nil
}

// fold applies the steps. It folds those of one controller epoch together, which copies each chunk only once.
func fold(img *fsm.Image, steps []step) (_ *fsm.Image, err error) {
	var batches []*metadatav1.Batch
	for i := range steps {
		s, batch := &steps[i], &metadatav1.Batch{}
		if err := proto.Unmarshal(s.records, batch); err != nil {
			return nil, err
		}
		batch.TimeMs, batches = s.timeMs, append(batches, batch)
		if i+1 < len(steps) && steps[i+1].controllerEpoch == s.controllerEpoch {
			continue
		}
		if img, _, err = fsm.FoldPublic(img, batches, s.controllerEpoch, false); err != nil {
			return nil, err
		}
		batches = nil
	}
	return img, nil
}

// Of returns the moment of a public image. The image may come from outside the timeline.
func (t *Timeline) Of(img *fsm.Image) *Moment {
	p := pointOf(img)
	next, gap := t.next(p.Offset)
	m := &Moment{
		Image: img, Offset: p.Offset, Time: p.Time, Previous: t.previous(p.Offset),
		Next: next.Offset, NextTime: next.Time, GapFollows: gap,
		Oldest: t.blocks[0].start(), Newest: pointOf(t.Image()), timeline: t,
	}
	for i := range t.blocks {
		if b := &t.blocks[i]; b.base.AppliedOffset() == m.Offset {
			m.Time = b.start().Time
		}
	}
	m.summary = sync.OnceValue(func() *Summary {
		s := summarize(img, t.memo.summary.Load())
		t.memo.summary.Store(s)
		return s
	})
	return m
}

// startsRun reports whether block i is the first one, or follows a gap.
func (t *Timeline) startsRun(i int) bool { return i == 0 || !t.blocks[i].continues(&t.blocks[i-1]) }

// previous returns the last stop before the offset, or -1. A stop is a change, or the first image after a gap.
func (t *Timeline) previous(offset int64) int64 {
	for i := len(t.blocks) - 1; i >= 0; i-- {
		b := &t.blocks[i]
		for n := b.upTo(offset-1) - 1; n >= 0; n-- {
			if !b.steps[n].is(hidden) {
				return b.steps[n].last
			}
		}
		if t.startsRun(i) && b.base.AppliedOffset() < offset {
			return b.base.AppliedOffset()
		}
	}
	return -1
}

// next returns the first stop after the offset, and whether it follows a gap.
// Without one, the result has the offset -1.
func (t *Timeline) next(offset int64) (_ Point, gap bool) {
	for i := range t.blocks {
		b := &t.blocks[i]
		if t.startsRun(i) && b.base.AppliedOffset() > offset {
			return b.start(), true
		}
		for n := b.upTo(offset); n < len(b.steps); n++ {
			if s := &b.steps[n]; !s.is(hidden) {
				return Point{s.last, timeOf(s.timeMs)}, false
			}
		}
	}
	return Point{Offset: -1}, false
}

// backward yields the changes that end at or before the offset, newest first. It skips the blocks in which no
// step has the needed flag, which may be 0. With untilGap, it ends at the first gap.
func (t *Timeline) backward(offset int64, needed stepFlags, untilGap bool) iter.Seq[*step] {
	return func(yield func(*step) bool) {
		for i := len(t.blocks) - 1; i >= 0; i-- {
			b := &t.blocks[i]
			if untilGap && i+1 < len(t.blocks) && t.startsRun(i+1) && offset > b.end.AppliedOffset() {
				return
			}
			for n := b.upTo(offset) - 1; n >= 0 && b.flags&needed == needed; n-- {
				if s := &b.steps[n]; !s.is(hidden) && !yield(s) {
					return
				}
			}
		}
	}
}

// Term is the time in which one quorum node was the active controller.
type Term struct {
	ControllerEpoch int64 `json:"controller_epoch"`
	Node            int32 `json:"node_id"`
	// From is its claim. If the claim is not on the time line, From is the first known moment of the term.
	From Point `json:"from"`
	// Until is the start of the next term on the time line. It is zero for the term of the moment.
	Until time.Time `json:"until,omitzero"`
	Cause string    `json:"cause"`
}

// Terms returns at most limit terms up to the moment, newest first.
func (m *Moment) Terms(limit int) []Term {
	t, terms := m.timeline, []Term{}
	add := func(term Term) {
		if n := len(terms); n > 0 && terms[n-1].ControllerEpoch == term.ControllerEpoch {
			terms = terms[:n-1] // the term started before a gap
		}
		if n := len(terms); n > 0 {
			term.Until = terms[n-1].From.Time
		}
		terms = append(terms, term)
	}
	for i := len(t.blocks) - 1; i >= 0 && len(terms) <= limit; i-- {
		b := &t.blocks[i]
		for n := b.upTo(m.Offset) - 1; n >= 0 && len(terms) <= limit; n-- {
			if s := &b.steps[n]; s.is(newTerm) {
				add(s.term())
			}
		}
		if claim, ok := b.base.Claim(); ok && t.startsRun(i) && b.base.AppliedOffset() <= m.Offset && len(terms) <= limit {
			add(Term{ControllerEpoch: b.base.ControllerEpoch(), Node: claim.NodeID, From: b.start(), Cause: "the term started before this moment"})
		}
	}
	return terms[:min(len(terms), max(limit, 0))]
}

// term describes a step with the flag newTerm. A claim is the only record of its batch.
func (s *step) term() Term {
	e := s.event()
	node, err := strconv.ParseInt(e.GetChanges()[0].GetSubject(), 10, 32)
	mustDecode(err)
	return Term{ControllerEpoch: s.controllerEpoch, Node: int32(node), From: Point{s.last, timeOf(s.timeMs)}, Cause: explain.Reason(e)}
}
