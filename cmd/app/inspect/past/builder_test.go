package past

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/skiffmq/skiff/fsm"
)

// churn creates topics of 100 partitions, and changes one random ISR at a time. Images then share the least.
func (w *world) churn(topics, changes int) {
	for i := range topics {
		w.create(fmt.Sprint("topic", i), 100)
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range changes {
		w.add("broker", "isr_altered",
			w.isr(fmt.Sprint("topic", random.IntN(topics)), random.Int32N(100), []int32{1, 2, 3}[:1+random.IntN(3)]...))
	}
}

func heapBytes() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// This test is not parallel, because it measures the heap.
func TestMemoryIsBounded(t *testing.T) {
	const limit = 2 << 20
	before := heapBytes()
	w := newWorld(t, Limits{Bytes: limit, BlockRecords: 512})
	w.churn(10, 12_000)
	if used := heapBytes() - before; used > limit*5/4 || used < limit/3 {
		t.Errorf("the history takes %d bytes of the heap; its limit is %d", used, limit)
	}
	now := w.now()
	if _, err := w.Timeline().At(now.Oldest.Offset - 1); !errors.Is(err, ErrNotHeld) || len(w.Missing(1<<20)) > 0 {
		t.Errorf("a dropped moment: %v; missing: %v", err, w.Missing(1<<20))
	}
	if gaps := now.Marks(Window{}).Gaps; len(gaps) != 1 || gaps[0].Kind != GapStart {
		t.Errorf("gaps: %v", gaps)
	}
}

func TestMomentsAreTheSameInAnyOrder(t *testing.T) {
	w := newWorld(t, Limits{BlockRecords: 3 * anchorSteps})
	w.create("orders", 1)
	var images []*fsm.Image
	for i := range 5 * anchorSteps {
		w.minISR("orders", fmt.Sprint(i+1))
		images = append(images, w.Image())
	}
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(len(images)) {
		if got := w.at(images[i].AppliedOffset()).Image; got.Digest() != images[i].Digest() {
			t.Fatalf("metadata offset %d: %+v", images[i].AppliedOffset(), fsm.Diff(got, images[i]))
		}
	}
}

func TestFillTakesOnlyBlocksThatFit(t *testing.T) {
	w := newWorld(t, Limits{BlockRecords: 1})
	b := NewBuilder(Limits{})
	b.Begin(w.at(2).Image)
	b.Begin(w.at(5).Image)
	before := b.Timeline()
	if got, want := b.Missing(100), []Range{{3, 6}, {1, 3}}; !slices.Equal(got, want) ||
		!slices.Equal(b.Missing(2), []Range{{4, 6}}) {
		t.Errorf("missing %v, want %v", got, want)
	}
	if m := before.Now(); m.Previous != 2 || before.Of(w.at(2).Image).Next != 5 {
		t.Errorf("the steps do not cross the gap: %+v", m)
	}
	b.Fill(newWorld(t, Limits{}).Builder) // one block, which overlaps
	b.Fill(w.Builder)
	b.Fill(w.Builder)
	if got := offsetsOf(b.Timeline().Now().Changes(Query{}).Events); !slices.Equal(got, []int64{5, 4, 3, 2, 1}) ||
		len(b.Missing(100)) > 0 {
		t.Errorf("events %v, missing %v", got, b.Missing(100))
	}
	if _, err := before.At(3); !errors.Is(err, ErrNotHeld) {
		t.Errorf("an earlier timeline has changed: %v", err)
	}
}

func TestAGapIsNotShownAsTheMomentBeforeIt(t *testing.T) {
	w := newWorld(t, Limits{BlockRecords: 1})
	w.create("orders", 1)
	last := w.at(w.add("broker", "isr_altered", w.isr("orders", 0, 1, 2)))
	inside := w.at(w.add("broker", "isr_altered", w.isr("orders", 0, 1)))
	first := w.at(w.add("broker", "isr_altered", w.isr("orders", 0, 1, 3)))
	older := *w.Builder
	older.blocks = slices.Clone(older.blocks[:len(older.blocks)-2])
	older.Begin(first.Image)
	timeline := older.Timeline()
	if m, err := timeline.AtTime(inside.Time); !errors.Is(err, ErrNotHeld) {
		t.Errorf("a time in the gap has the moment %+v, %v", m, err)
	}
	m, err := timeline.AtTime(last.Time)
	if err != nil || m.Offset != last.Offset || !m.GapFollows || last.GapFollows || len(m.Why(Topic("orders"), 9)) != 2 {
		t.Fatalf("the moment before the gap: %+v, %v", m, err)
	}
	for _, m := range []*Moment{timeline.Of(inside.Image), timeline.Now()} {
		if why := m.Why(Topic("orders"), 9); len(why) > 0 {
			t.Errorf("the cause of moment %d lies before the gap: %v", m.Offset, why)
		}
	}
}

func TestAnOffsetNamesOneMoment(t *testing.T) {
	w := newWorld(t, Limits{})
	e := w.entry("User:bob", "x", record(nil))
	if err := w.Append(e); err == nil {
		t.Error("a malformed entry was accepted")
	}
	w.create("orders", 1)
	e = w.entry("broker", "isr_altered", w.isr("orders", 0, 1))
	if first, second := w.Append(e), w.Append(e); first != nil || second == nil {
		t.Errorf("an entry and its repetition: %v, %v", first, second)
	}
	if w.Begin(w.Image()); w.now().Oldest.Offset != 0 {
		t.Error("the same image has discarded the history")
	}
	if w.Begin(w.at(3).Image); w.now().Oldest.Offset != 3 || w.now().Next != -1 {
		t.Errorf("an earlier image has kept the history: %+v", w.now())
	}
}

// BenchmarkMoment reads what a page needs at a random moment, with 10,000 partitions and 100,000 changes.
func BenchmarkMoment(b *testing.B) {
	before := heapBytes()
	w := newWorld(b, Limits{})
	w.churn(100, 100_000)
	used, timeline := heapBytes()-before, w.Timeline()
	random := rand.New(rand.NewPCG(1, 1))
	for b.Loop() {
		m, err := timeline.At(random.Int64N(w.Image().NextOffset()))
		if err != nil {
			b.Fatal(err)
		}
		m.Verdict()
		m.Marks(Window{})
		m.Changes(Query{})
		m.Why(Partition("topic7", 7), 20)
	}
	b.ReportMetric(float64(used)/(1<<20), "MiB")
	b.ReportMetric(float64(w.bytes)/(1<<20), "estimated-MiB")
}
