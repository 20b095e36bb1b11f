package history

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// holed is a complete log and a copy with a hole.
type holed struct {
	w           *writer
	whole, lack *Log
	hole        Hole
}

// newHoled writes n entries and omits the middle third from the copy.
func newHoled(t *testing.T, n int) holed {
	t.Helper()
	w := newWriter(t, 1)
	h := holed{w: w, whole: open(t, Options{Dir: t.TempDir(), SegmentBytes: 4000}), lack: open(t,
		Options{Dir: t.TempDir(), SegmentBytes: 4000})}
	must(t, h.whole.Begin(w.img), h.lack.Begin(w.img))
	claim := w.claim(101, 1)
	must(t, h.whole.Append(claim), h.lack.Append(claim))
	for i := range n {
		e := w.bulk(300)
		must(t, h.whole.Append(e), h.whole.Flush())
		switch {
		case i < n/3 || i > 2*n/3:
			must(t, h.lack.Append(e), h.lack.Flush())
		case i == 2*n/3:
			must(t, h.lack.Begin(w.img))
		}
	}
	holes := h.lack.Holes()
	if len(holes) != 1 {
		t.Fatalf("holes %v, want one", holes)
	}
	h.hole = holes[0]
	return h
}

// pieces returns the missing range from the complete log.
func (h holed) pieces(t *testing.T) []Piece {
	t.Helper()
	var list []Piece
	must(t, h.whole.Pieces(t.Context(), h.hole.Lineage, h.hole.From, func(p Piece) error {
		list = append(list, p)
		if p.Next >= h.hole.Next {
			return ErrStop
		}
		return nil
	}))
	return list
}

func (h holed) fill(t *testing.T, pieces []Piece) error {
	t.Helper()
	f, err := h.lack.Fill(t.Context(), h.hole)
	must(t, err)
	defer func() {
		must(t, f.Discard())
		if left, err := filepath.Glob(filepath.Join(h.lack.o.Dir, "*"+tempSuffix)); err != nil || len(left) > 0 {
			t.Errorf("%v is left behind: %v", left, err)
		}
	}()
	for _, p := range pieces {
		if err := f.Add(p); err != nil {
			return err
		}
	}
	if err := f.Verify(); err != nil {
		return err
	}
	return h.lack.install(f)
}

func TestFilledHoleIsHistory(t *testing.T) {
	h := newHoled(t, 60)
	must(t, h.fill(t, h.pieces(t)))
	if left := h.lack.Holes(); len(left) > 0 {
		t.Fatalf("%v is left", left)
	}
	wantAll(t, h.lack, h.w)
	must(t, h.lack.Close())
	again := open(t, h.lack.o)
	wantAll(t, again, h.w)
	must(t, again.Append(h.w.bulk(10)), again.Flush())
	removed, err := again.Retain(time.UnixMilli(h.w.timeMs).Add(365 * 24 * time.Hour))
	if err != nil || removed == 0 || len(again.Spans()) != 1 {
		t.Errorf("%d segments removed, %v left: %v", removed, again.Spans(), err)
	}
}

// The segment before the hole is empty, so the filled segment has the same file name.
func TestHoleBehindAnEmptySegmentIsFilled(t *testing.T) {
	w := newWriter(t, 1)
	h := holed{w: w, whole: open(t, Options{Dir: t.TempDir()}), lack: open(t, Options{Dir: t.TempDir()})}
	must(t, h.lack.Begin(w.img))
	fill(t, h.whole, w, 10, 100)
	must(t, h.lack.Begin(w.img))
	h.hole = h.lack.Holes()[0]
	must(t, h.fill(t, h.pieces(t)))
	wantAll(t, h.lack, w)
	must(t, h.lack.Close())
	wantAll(t, open(t, h.lack.o), w)
}

// frameOf encodes entries as a frame with a valid checksum.
func (h holed) frameOf(t *testing.T, p Piece, change func([]*controllerv1.EntryApplied)) Piece {
	t.Helper()
	entries, err := p.Entries()
	must(t, err)
	change(entries)
	b := block{}
	for _, e := range entries {
		must(t, b.add(e, p.Next, 0))
	}
	forged, err := PieceOf(appendFrame(nil, frameBlock, b.payload(h.whole.encoder)))
	must(t, err)
	return forged
}

// otherValue alters an entry in a way that still applies.
func otherValue(t *testing.T, e *controllerv1.EntryApplied) {
	envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
	must(t, err)
	envelope.GetBatches()[0].GetRecords()[0].Kind = &metadatav1.Record_Config{Config: &metadatav1.Config{
		ResourceType: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER, Key: "bulk", Value: proto.String("forged"),
	}}
	e.Envelope, err = fsm.EncodeEnvelope(envelope)
	must(t, err)
}

// Every kind of bad input from a peer is rejected and leaves the log unchanged.
func TestFalsePiecesFillNothing(t *testing.T) {
	h := newHoled(t, 30)
	good := h.pieces(t)
	flip := func(p Piece) Piece {
		frame := slices.Clone(p.Frame)
		frame[len(frame)/2] ^= 1
		return Piece{First: p.First, Next: p.Next, Frame: frame}
	}
	middle := len(good) / 2
	with := func(i int, p Piece) []Piece {
		list := slices.Clone(good)
		list[i] = p
		return list
	}
	forge := func(i int) []Piece {
		return with(i, h.frameOf(t, good[i], func(entries []*controllerv1.EntryApplied) { otherValue(t, entries[len(entries)-1]) }))
	}
	for name, pieces := range map[string][]Piece{
		"a flipped bit":      with(middle, flip(good[middle])),
		"another value":      forge(middle),
		"another last value": forge(len(good) - 1),
		"a piece left out":   slices.Delete(slices.Clone(good), middle, middle+1),
		"a piece twice":      slices.Insert(slices.Clone(good), middle, good[middle]),
		"too few":            good[:middle],
		"another order":      with(middle, good[middle+1]),
		"an older epoch": with(middle, h.frameOf(t, good[middle], func(e []*controllerv1.EntryApplied) {
			e[0].ControllerEpoch = 0
		})),
		"no entry at the start": good[1:],
	} {
		t.Run(strings.ReplaceAll(name, " ", "_"), func(t *testing.T) {
			if err := h.fill(t, pieces); !errors.Is(err, ErrMismatch) {
				t.Errorf("%v, want a refusal", err)
			}
			if holes := h.lack.Holes(); len(holes) != 1 || holes[0] != h.hole {
				t.Errorf("holes %v, want %v", holes, h.hole)
			}
		})
	}
	must(t, h.fill(t, good))
	wantAll(t, h.lack, h.w)
}

// A frame of the wrong length or kind is rejected before decoding.
func TestCutFrameIsNoPiece(t *testing.T) {
	frame := newHoled(t, 9).pieces(t)[0].Frame
	for _, bad := range [][]byte{nil, frame[:frameHeadBytes], frame[:len(frame)-1], append(slices.Clone(frame),
		0), appendFrame(nil, frameImageEnd, nil)} {
		if _, err := PieceOf(bad); err == nil {
			t.Errorf("a frame of %d bytes was accepted", len(bad))
		}
	}
}

// Open deletes the files of an interrupted fill and finds the hole again.
func TestKilledFillLeavesTheHole(t *testing.T) {
	h := newHoled(t, 30)
	f, err := h.lack.Fill(t.Context(), h.hole)
	must(t, err)
	must(t, f.Add(h.pieces(t)[0]), h.lack.Close())
	again := open(t, h.lack.o)
	if holes := again.Holes(); len(holes) != 1 || holes[0] != h.hole {
		t.Errorf("holes %v, want %v", holes, h.hole)
	}
	if left, err := os.ReadDir(h.lack.o.Dir); err != nil || len(left) != len(again.Spans()) {
		t.Errorf("%d files for %d segments: %v", len(left), len(again.Spans()), err)
	}
}

func TestFillRespectsTheSizeLimit(t *testing.T) {
	h := newHoled(t, 30)
	h.lack.o.MaxBytes = 5000
	f, err := h.lack.Fill(t.Context(), h.hole)
	for _, p := range h.pieces(t) {
		if err == nil {
			err = f.Add(p)
		}
	}
	if !errors.Is(err, ErrOverLimit) {
		t.Errorf("%v, want no room", err)
	}
}

// Pieces and Cost must be correct from every starting offset.
func TestPiecesHoldEveryEntryOnce(t *testing.T) {
	h := newHoled(t, 30)
	end := h.w.img.NextOffset()
	for from := int64(3); from <= end+1; from++ { // the claim shares its block with the first entry
		next := from
		must(t, h.whole.Pieces(t.Context(), fsm.LineageID{Number: 1, UUID: fsm.UUID{1}}, from, func(p Piece) error {
			entries, err := p.Entries()
			must(t, err)
			if len(entries) != 1 || p.First != next {
				t.Errorf("from %d: %d entries from %d to %d, want one at %d", from, len(entries), p.First, p.Next, next)
			}
			next = p.Next
			return nil
		}))
		if next != max(end, from) {
			t.Errorf("from %d: the pieces end at %d, want %d", from, next, end)
		}
	}
}
