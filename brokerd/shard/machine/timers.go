package machine

import (
	"container/heap"
	"time"
)

// Timer makes the struct that embeds it an element of [Timers]. The zero value is not scheduled.
type Timer struct {
	at time.Time
	// position is the index in the heap plus one, or 0.
	position int
}

// At returns the scheduled time, or the zero time.
func (t *Timer) At() time.Time { return t.at }

func (t *Timer) timer() *Timer { return t }

// Timed is a pointer to a struct that embeds [Timer].
type Timed interface{ timer() *Timer }

// Timers orders elements by the time of their next timeout. The zero value is empty.
type Timers[T Timed] struct{ heap timerHeap[T] }

// Next returns the earliest time, or the zero time if no element is scheduled.
func (ts *Timers[T]) Next() time.Time {
	if len(ts.heap) == 0 {
		return time.Time{}
	}
	return ts.heap[0].timer().at
}

// Due removes and returns the earliest element, if its time has come.
func (ts *Timers[T]) Due(now time.Time) (x T, ok bool) {
	if len(ts.heap) == 0 || now.Before(ts.Next()) {
		return x, false
	}
	return heap.Pop(&ts.heap).(T), true
}

// Set schedules x, or moves it to another time.
func (ts *Timers[T]) Set(x T, at time.Time) {
	t := x.timer()
	t.at = at
	if t.position == 0 {
		heap.Push(&ts.heap, x)
		return
	}
	heap.Fix(&ts.heap, t.position-1)
}

// Arm schedules x no later than at. It suits deadlines that are extended often, such as sessions: an occasional early
// check is cheaper than reordering the heap on every heartbeat.
func (ts *Timers[T]) Arm(x T, at time.Time) {
	if t := x.timer(); t.position == 0 || at.Before(t.at) {
		ts.Set(x, at)
	}
}

// Remove removes x if it is scheduled.
func (ts *Timers[T]) Remove(x T) {
	if t := x.timer(); t.position > 0 {
		heap.Remove(&ts.heap, t.position-1)
	}
}

type timerHeap[T Timed] []T

// Len implements heap.Interface.
func (h timerHeap[T]) Len() int { return len(h) }

// Less implements heap.Interface.
func (h timerHeap[T]) Less(i, j int) bool { return h[i].timer().at.Before(h[j].timer().at) }

// Swap implements heap.Interface.
func (h timerHeap[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].timer().position, h[j].timer().position = i+1, j+1
}

// Push implements heap.Interface.
func (h *timerHeap[T]) Push(x any) {
	*h = append(*h, x.(T))
	x.(T).timer().position = len(*h)
}

// Pop implements heap.Interface.
func (h *timerHeap[T]) Pop() any {
	last := len(*h) - 1
	x := (*h)[last]
	clear((*h)[last:])
	*h = (*h)[:last]
	*x.timer() = Timer{}
	return x
}
