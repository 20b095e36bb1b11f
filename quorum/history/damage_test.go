package history

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/feed"
)

// flipAt changes a byte of a segment's file.
func flipAt(t *testing.T, s segment, at int64) {
	t.Helper()
	b, err := os.ReadFile(s.path)
	must(t, err)
	b[at] ^= 0x10
	must(t, os.WriteFile(s.path, b, 0o600))
}

// The rest of a damaged segment becomes a hole that can be filled, also after a restart.
func TestDamageIsAHoleThatCanBeFilled(t *testing.T) {
	for name, at := range map[string]func(s segment) int64{
		"first block": func(s segment) int64 { return s.Base + 40 },
		"last block":  func(s segment) int64 { return s.Bytes - 1 },
		"a frame":     func(s segment) int64 { return s.Base },
		"image":       func(s segment) int64 { return s.Base / 2 },
		"magic":       func(segment) int64 { return 0 },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHoled(t, 60)
			must(t, h.fill(t, h.pieces(t)))
			victim := h.lack.segments[2]
			flipAt(t, victim, at(victim))

			visited := map[int64]bool{}
			must(t, h.lack.Walk(t.Context(), 0, func(_, _ *fsm.Image, e *controllerv1.EntryApplied) error {
				visited[e.GetFirstMetadataOffset()] = true
				return nil
			}))
			if !visited[victim.First-1] || !visited[victim.Next] {
				t.Error("the walk stopped at the damage")
			}
			holes := h.lack.Holes()
			if len(holes) != 1 || holes[0].From < victim.First || holes[0].Next != victim.Next {
				t.Fatalf("holes %v, want one within %d to %d", holes, victim.First, victim.Next)
			}
			_, err := h.lack.At(t.Context(), holes[0].Next-1)
			if holes[0].Next-1 > holes[0].From && !errors.Is(err, ErrNotKept) {
				t.Errorf("within the hole: %v", err)
			}
			h.hole = holes[0]
			must(t, h.fill(t, h.pieces(t)))
			wantAll(t, h.lack, h.w)
			must(t, h.lack.Close())

			again := open(t, h.lack.o)
			must(t, again.Walk(t.Context(), 0, func(_, _ *fsm.Image, _ *controllerv1.EntryApplied) error { return nil }))
			wantAll(t, again, h.w)
			if left := again.Holes(); len(left) > 0 {
				t.Errorf("holes after reopening: %v", left)
			}
		})
	}
}

// Brokers and peers must not receive entries from after the damage.
func TestPiecesEndBeforeDamage(t *testing.T) {
	h := newHoled(t, 60)
	victim := h.whole.segments[2]
	flipAt(t, victim, victim.Bytes-1)
	next := int64(0)
	must(t, h.whole.Pieces(t.Context(), h.hole.Lineage, victim.First, func(p Piece) error {
		next = p.Next
		return nil
	}))
	if next <= victim.First || next >= victim.Next {
		t.Errorf("the pieces end at %d, want within %d to %d", next, victim.First, victim.Next)
	}
}

// Later entries go to a new segment.
func TestDamageOfTheSegmentThatIsWrittenEndsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, w := feed.New(feed.Options{}), newWriter(t, 1)
		f.Reset(w.img)
		// The entries' timestamps are in 1970.
		r, end := recording(t, Options{Dir: t.TempDir(), MaxAge: 100 * 365 * 24 * time.Hour}, f)
		must(t, r.Sync(t.Context()))
		f.Publish(w.claim(101, 1), w.img)
		for range 5 {
			publish(f, w, 1)
			must(t, r.Sync(t.Context()))
		}
		flipAt(t, r.log.copySegments()[0], r.log.copySegments()[0].Bytes-1)
		if _, err := r.Log().At(t.Context(), w.img.NextOffset()); !errors.Is(err, ErrNotKept) {
			t.Errorf("an image behind damage: %v", err)
		}
		time.Sleep(2 * syncInterval)
		publish(f, w, 3)
		must(t, r.Sync(t.Context()))
		if img, err := r.Log().At(t.Context(), w.img.NextOffset()); err != nil || img.Digest() != w.img.Digest() {
			t.Errorf("what is written after damage was found: %v, %v", img, err)
		}
		if holes := r.Log().Holes(); len(holes) != 1 || holes[0].Next != w.img.NextOffset()-3 {
			t.Errorf("holes %v, want one before the last three entries", holes)
		}
		end()
	})
}
