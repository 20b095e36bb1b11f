package replica

import (
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// model is a simple model of one partition, independent of the leader's code. It tracks the real end offset of each
// replica, the committed ISR, and every ISR that the controller might still commit.
type model struct {
	t        *rapid.T
	now      time.Time
	l        *leader
	ends     map[int32]int64 // the real log end offset of each follower
	epochs   map[int32]int64 // registered broker epochs
	active   map[int32]bool
	isr      []int32 // the ISR that the controller committed
	epoch    int32   // partition epoch at the controller
	minISR   int
	proposal *isrProposal
	lastHigh int64
}

const modelLag = 30 * time.Second

func newModel(t *rapid.T) *model {
	n := rapid.IntRange(1, 5).Draw(t, "replicas")
	w := &model{t: t, now: time.Unix(1_700_000_000, 0), ends: map[int32]int64{}, epochs: map[int32]int64{}, active: map[int32]bool{}}
	var replicas []int32
	for id := int32(1); id <= int32(n); id++ {
		replicas = append(replicas, id)
		w.epochs[id], w.active[id] = 100+int64(id), true
		if id != 1 {
			w.ends[id] = 0
		}
	}
	w.isr = slices.Clone(replicas[:rapid.IntRange(1, n).Draw(t, "isr")])
	w.minISR = rapid.IntRange(1, 3).Draw(t, "min isr")
	w.l = newLeader(1, 7, committed{replicas: replicas, isr: w.isr}, 0, 0, w.now)
	return w
}

func (w *model) view() view {
	return view{now: w.now, lag: modelLag, minISR: w.minISR, member: func(id int32) (int64, bool) { return w.epochs[id], w.active[id] }}
}

func (w *model) follower(label string) (int32, bool) {
	ids := slices.Sorted(maps.Keys(w.ends))
	if len(ids) == 0 {
		return 0, false
	}
	return rapid.SampledFrom(ids).Draw(w.t, label), true
}

func (w *model) submit(x isrProposal, ok bool) {
	if ok {
		w.proposal = &x
	}
}

func (w *model) append() {
	w.l.setLocalEnd(w.l.end + int64(rapid.IntRange(1, 5).Draw(w.t, "records")))
	w.l.advance(w.view())
}

// fetch makes a follower replicate some records and then report its log end offset.
func (w *model) fetch() {
	id, ok := w.follower("fetcher")
	if !ok {
		return
	}
	w.ends[id] = rapid.Int64Range(w.ends[id], w.l.end).Draw(w.t, "end")
	v := w.view()
	if err := w.l.recordFetch(followerFetch{broker: id, brokerEpoch: w.epochs[id], offset: w.ends[id]}, v); err != nil {
		w.t.Fatalf("fetch of %d: %v", id, err)
	}
	w.submit(w.l.maybeExpand(id, v))
	w.l.advance(v)
}

func (w *model) advanceClock() {
	w.now = w.now.Add(time.Duration(rapid.IntRange(1, 20).Draw(w.t, "seconds")) * time.Second)
	w.submit(w.l.maybeShrink(w.view()))
}

// restart gives a follower a new broker epoch; it loses nothing.
func (w *model) restart() {
	if id, ok := w.follower("restarts"); ok {
		w.epochs[id] += 1000
	}
}

func (w *model) toggle() {
	if id, ok := w.follower("toggles"); ok {
		w.active[id] = !w.active[id]
	}
}

// respond makes the controller handle the pending proposal. The response may be lost after a commit.
func (w *model) respond() {
	if w.proposal == nil {
		return
	}
	x := *w.proposal
	w.proposal = nil
	if !rapid.Bool().Draw(w.t, "granted") || x.partitionEpoch != w.epoch {
		w.l.dropProposal(x)
		return
	}
	w.isr = nil
	for _, m := range x.isr {
		w.isr = append(w.isr, m.broker)
	}
	w.epoch++
	w.l.commit(committed{replicas: w.replicas(), isr: w.isr, partitionEpoch: w.epoch}, w.now)
	w.l.advance(w.view())
}

// fence makes the controller remove a follower from the ISR without a proposal.
func (w *model) fence() {
	id, ok := w.follower("fenced")
	if !ok || !slices.Contains(w.isr, id) {
		return
	}
	w.isr = slices.DeleteFunc(slices.Clone(w.isr), func(x int32) bool { return x == id })
	w.epoch++
	w.proposal = nil
	w.l.commit(committed{replicas: w.replicas(), isr: w.isr, partitionEpoch: w.epoch}, w.now)
	w.l.advance(w.view())
}

func (w *model) replicas() []int32 { return append([]int32{1}, slices.Sorted(maps.Keys(w.ends))...) }

// check verifies that every member of every committed or possible ISR has all records below the high watermark.
func (w *model) check(*rapid.T) {
	if w.l.high < w.lastHigh {
		w.t.Fatalf("I12: high watermark fell from %d to %d", w.lastHigh, w.l.high)
	}
	if w.l.high > w.l.end {
		w.t.Fatalf("I16: high watermark %d is beyond the end %d", w.l.high, w.l.end)
	}
	if w.l.high > w.lastHigh {
		w.checkAdvance()
	}
	w.lastHigh = w.l.high
	if !slices.Equal(w.l.isr.committed, w.isr) {
		w.t.Fatalf("leader's committed ISR %v, controller's %v", w.l.isr.committed, w.isr)
	}
}

func (w *model) checkAdvance() {
	if len(w.isr) < min(w.minISR, len(w.ends)+1) {
		w.t.Fatalf("high watermark moved to %d with ISR %v under min ISR %d", w.l.high, w.isr, w.minISR)
	}
	possible := [][]int32{w.isr}
	if w.proposal != nil {
		var ids []int32
		for _, m := range w.proposal.isr {
			ids = append(ids, m.broker)
		}
		possible = append(possible, ids)
	}
	for _, isr := range possible {
		for _, id := range isr {
			if id != 1 && w.ends[id] < w.l.high {
				w.t.Fatalf("I12, I15: high watermark %d, but %d of the possible ISR %v ends at %d", w.l.high, id, isr, w.ends[id])
			}
		}
	}
}

// TestHighWatermarkAgainstModel runs random appends, fetches, controller responses, fencings and clock steps.
func TestHighWatermarkAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newModel(t)
		step := func(f func()) func(*rapid.T) { return func(*rapid.T) { f() } }
		t.Repeat(map[string]func(*rapid.T){
			"": w.check, "append": step(w.append), "fetch": step(w.fetch), "pass": step(w.advanceClock),
			"restart": step(w.restart), "toggle": step(w.toggle), "respond": step(w.respond), "fence": step(w.fence),
		})
	})
}
