package state

import (
	"container/heap"
	"time"
)

// alarms orders groups by their next timeout check. A heartbeat extends a deadline without updating the heap: an
// occasional early check is cheaper than reordering on every heartbeat.
type alarms struct{ heap groupHeap }

// first returns the time of the earliest check.
func (a *alarms) first() (time.Time, bool) {
	if len(a.heap) == 0 {
		return time.Time{}, false
	}
	return a.heap[0].wake, true
}

// due removes and returns a group that is due for a check, or returns nil.
func (a *alarms) due(now time.Time) *group {
	if at, ok := a.first(); !ok || now.Before(at) {
		return nil
	}
	return heap.Pop(&a.heap).(*group)
}

func (a *alarms) set(g *group, at time.Time) {
	g.wake = at
	if g.alarm < 0 {
		heap.Push(&a.heap, g)
		return
	}
	heap.Fix(&a.heap, g.alarm)
}

func (a *alarms) remove(g *group) {
	if g.alarm >= 0 {
		heap.Remove(&a.heap, g.alarm)
	}
}

// groupHeap is a heap.Interface.
type groupHeap []*group

// Len implements heap.Interface.
func (h groupHeap) Len() int { return len(h) }

// Less implements heap.Interface.
func (h groupHeap) Less(i, j int) bool { return h[i].wake.Before(h[j].wake) }

// Swap implements heap.Interface.
func (h groupHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].alarm, h[j].alarm = i, j
}

// Push implements heap.Interface.
func (h *groupHeap) Push(x any) {
	g := x.(*group)
	g.alarm = len(*h)
	*h = append(*h, g)
}

// Pop implements heap.Interface.
func (h *groupHeap) Pop() any {
	last := len(*h) - 1
	g := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	g.alarm = -1
	return g
}
