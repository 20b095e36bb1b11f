package kafka

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/skiffmq/skiff/internal/invariants"
)

// budget limits the memory for requests or responses, in total and per client address (I20).
//
// A frame acquires memory as its bytes arrive, so announcing a large frame reserves nothing. With a plain semaphore,
// half-read frames could then use up the budget and deadlock. To guarantee progress, the oldest waiter becomes exempt
// from the limit until it is released. The budget is thus exceeded by at most one request.
type budget struct {
	total int64
	// share is the limit for one address.
	share int64

	// mu guards the following, and lease.held and lease.wanted.
	mu   sync.Mutex
	held int64
	// byOrigin holds the bytes in use per address.
	byOrigin map[netip.Prefix]int64
	// waiting holds the blocked leases, oldest first.
	waiting []*lease
	// waits counts how often a lease had to wait.
	waits uint64
	// exempt is the lease that may exceed the budget, and exemptBytes is its excess. Invariant: if any lease is
	// waiting, exempt is not nil.
	exempt      *lease
	exemptBytes int64
}

// lease is the part of a budget that one request or response holds. It is not safe for concurrent use.
type lease struct {
	budget *budget
	origin netip.Prefix
	// held is the number of bytes counted against the budget, and wanted the size of the pending request.
	held, wanted int64
	// granted is signaled when a pending request succeeds.
	granted chan struct{}
}

// newBudget returns a budget of total bytes. One address can take half of it.
func newBudget(total int64) *budget {
	return &budget{total: total, share: total / 2, byOrigin: map[netip.Prefix]int64{}}
}

// open returns an empty lease for an address.
func (b *budget) open(origin netip.Prefix) *lease {
	return &lease{budget: b, origin: origin, granted: make(chan struct{}, 1)}
}

// inUse returns how many bytes are held.
func (b *budget) inUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.held + b.exemptBytes
}

// await blocks until the bytes for which growNow has queued the lease are available, or ctx is done.
func (l *lease) await(ctx context.Context) error {
	select {
	case <-l.granted:
		return nil
	case <-ctx.Done():
		l.stopWaiting()
		return ctx.Err()
	}
}

// growNow acquires n bytes and returns true, or queues the lease and returns false.
func (l *lease) growNow(n int64) bool {
	b := l.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	l.wanted = n
	if b.admit(l) {
		return true
	}
	b.waiting = append(b.waiting, l)
	b.waits++
	return false
}

// growIfPlenty acquires n bytes only if that leaves half of the budget and half of the address's share free.
// It never waits.
func (l *lease) growIfPlenty(n int64) bool {
	b := l.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	l.wanted = n
	return b.exempt != l && b.held+n <= b.total/2 && b.byOrigin[l.origin]+n <= b.share/2 && b.admit(l)
}

// growIfFree acquires n bytes only if they fit into the budget and into the address's share. It never waits.
func (l *lease) growIfFree(n int64) bool {
	b := l.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	l.wanted = n
	return b.fits(l) && b.admit(l)
}

// waitCount returns how often a lease has had to wait, and whether one is waiting now.
func (b *budget) waitCount() (total uint64, waiting bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waits, len(b.waiting) > 0
}

// awaitContention returns true as soon as a lease has to wait, or false when done is closed.
// It checks at the given interval.
func (b *budget) awaitContention(interval time.Duration, done <-chan struct{}) bool {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	before, waiting := b.waitCount()
	for total := before; total == before && !waiting; total, waiting = b.waitCount() {
		select {
		case <-tick.C:
		case <-done:
			return false
		}
	}
	return true
}

// stopWaiting removes the lease from the queue.
func (l *lease) stopWaiting() {
	b := l.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = slices.DeleteFunc(b.waiting, func(other *lease) bool { return other == l })
}

// isExempt reports whether the lease may exceed the budget.
func (l *lease) isExempt() bool {
	l.budget.mu.Lock()
	defer l.budget.mu.Unlock()
	return l.budget.exempt == l
}

// release frees all bytes of the lease and wakes the waiters that now fit.
func (l *lease) release() { l.shrinkTo(0) }

// shrinkTo frees all but n of the lease's bytes. The lease stays exempt only if they do not fit into the budget.
func (l *lease) shrinkTo(n int64) {
	b := l.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if invariants.Enabled {
		b.assertWithinLimits(l.origin)
	}
	b.held -= l.held
	b.byOrigin[l.origin] -= l.held
	if b.byOrigin[l.origin] == 0 {
		delete(b.byOrigin, l.origin)
	}
	l.held = 0
	if b.exempt == l {
		b.exempt, b.exemptBytes = nil, 0
	}
	if l.wanted = n; n > 0 {
		b.admit(l) // succeeds, because the lease has just freed the bytes or the exemption
	}
	b.waiting = slices.DeleteFunc(b.waiting, func(next *lease) bool {
		if !b.admit(next) {
			return false
		}
		next.granted <- struct{}{}
		return true
	})
}

// admit grants a lease's request if it fits or if the lease can be the exempt one. The caller holds b.mu.
func (b *budget) admit(l *lease) bool {
	if b.fits(l) {
		b.held += l.wanted
		b.byOrigin[l.origin] += l.wanted
		l.held += l.wanted
		return true
	}
	if b.exempt == nil {
		b.exempt = l
	}
	if b.exempt != l {
		return false
	}
	b.exemptBytes += l.wanted
	return true
}

// fits reports whether a lease's request is within the limits. The caller holds b.mu.
func (b *budget) fits(l *lease) bool {
	return b.exempt != l && b.held+l.wanted <= b.total && b.byOrigin[l.origin]+l.wanted <= b.share
}
