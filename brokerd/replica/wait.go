package replica

// waitersMax bounds those who wait on one partition (I20). Each is a parked request, so connections bound them
// too; whoever finds no place is answered at once with what there is.
const waitersMax = 1 << 14

// waiter is a parked request. It may wait on many partitions and is woken by any of them; it then looks again.
type waiter struct {
	// wake has room for one: a second reason to look before the first look is no news.
	wake chan struct{}
}

func newWaiter() *waiter { return &waiter{wake: make(chan struct{}, 1)} }

func (w *waiter) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// event says which news a waiter looks for. A change of role wakes everybody.
type event uint8

const (
	highWatermarkMoved event = iota // the high watermark: consumers, producers with acks=all
	logChanged                      // the log end offset, or the start: followers
	followersChanged                // the log start of a follower, or which followers count: DeleteRecords
)

// waitList holds the waiters of one partition; Partition.mu guards it.
type waitList struct {
	waiting map[*waiter]event
	// sessions are the fetch sessions that contain the partition. They are notified of every event.
	sessions []*sessionEntry
}

// add enlists w and returns false when the list is full.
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

// wake wakes those who wait for the news.
func (l *waitList) wake(ev event) {
	for _, e := range l.sessions {
		e.notify(ev == logChanged)
	}
	for w, want := range l.waiting {
		if want == ev {
			w.signal()
		}
	}
}

// wakeAll wakes everybody: the role changed.
func (l *waitList) wakeAll() {
	for _, e := range l.sessions {
		e.notify(true)
	}
	for w := range l.waiting {
		w.signal()
	}
}
