package replica

import "slices"

// waitersMax limits the requests that wait on one partition (I20). Further requests return immediately.
const waitersMax = 1 << 14

// waiter wakes a waiting request. It can be registered with many partitions. A signal carries no data, so the request
// checks its partitions again.
type waiter struct {
	// wake has a buffer of one, so signalling never blocks and repeated signals are merged.
	wake chan struct{}
}

func newWaiter() *waiter { return &waiter{wake: make(chan struct{}, 1)} }

func (w *waiter) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// event is the kind of change that a waiter waits for. A role change wakes all waiters.
type event uint8

const (
	highWatermarkMoved event = iota // wakes consumers, followers that serve them, and producers with acks=all
	logChanged                      // the log start or end offset moved; wakes followers
	followersChanged                // a follower's start offset or status changed; wakes DeleteRecords
	logFlushed                      // the flushed offset or the flush rules changed; wakes producers and fetchers
)

// waitList holds the waiters of one partition; Partition.mu guards it.
type waitList struct {
	waiting map[*waiter]event
	// followers and consumers are the entries of the fetch sessions that contain the partition.
	followers, consumers []*sessionEntry
}

// add registers w. It returns false if the list is full.
func (l *waitList) add(w *waiter, ev event) bool {
	if len(l.waiting) >= waitersMax {
		return false
	}
	if l.waiting == nil {
		l.waiting = map[*waiter]event{}
	}
	l.waiting[w] = ev
	return true
}

func (l *waitList) remove(w *waiter) { delete(l.waiting, w) }

// listOf returns the list to which e belongs.
func (l *waitList) listOf(e *sessionEntry) *[]*sessionEntry {
	if !e.session.isFollower() {
		return &l.consumers
	}
	return &l.followers
}

func (l *waitList) subscribe(e *sessionEntry) {
	list := l.listOf(e)
	*list = append(*list, e)
}

func (l *waitList) unsubscribe(e *sessionEntry) {
	list := l.listOf(e)
	*list = slices.DeleteFunc(*list, func(other *sessionEntry) bool { return other == e })
}

// wake signals the waiters that wait for ev. A follower's session is notified of every event. A new high watermark
// wakes it only if the follower serves consumers, and otherwise travels with the next response.
func (l *waitList) wake(ev event) {
	for _, e := range l.followers {
		e.notify(ev == logChanged || ev == highWatermarkMoved && e.session.servesConsumers.Load())
	}
	if ev == highWatermarkMoved {
		for _, e := range l.consumers {
			e.notify(true)
		}
	}
	for w, want := range l.waiting {
		if want == ev {
			w.signal()
		}
	}
}

// wakeAll signals all waiters after a role change.
func (l *waitList) wakeAll() {
	for _, e := range l.followers {
		e.notify(true)
	}
	for _, e := range l.consumers {
		e.notify(true)
	}
	for w := range l.waiting {
		w.signal()
	}
}
