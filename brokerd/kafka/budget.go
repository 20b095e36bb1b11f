package kafka

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	"github.com/skiffmq/skiff/fsm/invariants"
)

// budget bounds the bytes of frames that are held at once (I20), and how many of them one client address can take.
//
// A frame takes bytes as it arrives, so a client cannot reserve memory by announcing a large frame. But frames that are half read
// could then wait for each other for ever. Therefore one frame at a time may exceed the budget: the one that has waited longest. It
// gets all that it still needs, and these bytes do not count. So the budget is exceeded by one frame at most.
type budget struct {
	total int64
	// share is the most that one address can take.
	share int64

	// mu guards the following, and the fields of leases that say so.
	mu   sync.Mutex
	held int64
	// byOrigin has the bytes of each address that holds any.
	byOrigin map[netip.Prefix]int64
	// waiting are the leases that wait for room, the one that has waited longest first.
	waiting []*lease
	// waits counts how often a lease had to wait.
	waits uint64
	// exempt is the lease that may exceed the budget, nil for none, and exemptBytes what it holds beyond the budget.
	// Invariant: it is nil only if no lease waits.
	exempt      *lease
	exemptBytes int64
}

// lease is what one frame holds of a budget. One goroutine at a time may call its methods.
type lease struct {
	budget *budget
	origin netip.Prefix
	// held and wanted are guarded by budget.mu: the bytes that count, and those that the lease waits for.
	held, wanted int64
	// granted has a value when the lease got what it waited for.
	granted chan struct{}
}

// newBudget returns a budget of total bytes. One address can take half of it.
func newBudget(total int64) *budget {
	return &budget{total: total, share: total / 2, byOrigin: map[netip.Prefix]int64{}}
}

// open returns a lease that holds nothing yet, for a frame from the given address.
func (b *budget) open(origin netip.Prefix) *lease {
	return &lease{budget: b, origin: origin, granted: make(chan struct{}, 1)}
}

// inUse returns how many bytes are held.
func (b *budget) inUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.held + b.exemptBytes
}

// grow takes n bytes more, waiting until there is room. When ctx ends before, it returns the error of ctx.
func (l *lease) grow(ctx context.Context, n int64) error {
	if l.growNow(n) {
		return nil
	}
	select {
	case <-l.granted:
		return nil
	case <-ctx.Done():
		l.stopWaiting()
		return ctx.Err()
	}
}

// growNow takes n bytes if there is room, or puts the lease among those that wait.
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

// growIfPlenty acquires n bytes only if that leaves half of the budget and half of the address's share free. It never waits.
func (l *lease) growIfPlenty(n int64) bool {
	b := l.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	l.wanted = n
	return b.exempt != l && b.held+n <= b.total/2 && b.byOrigin[l.origin]+n <= b.share/2 && b.admit(l)
}

// waitCount returns how often a lease has had to wait, and whether one is waiting now.
func (b *budget) waitCount() (total uint64, waiting bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waits, len(b.waiting) > 0
}

// stopWaiting takes the lease from among those that wait.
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

// release gives all bytes back.
func (l *lease) release() {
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
	b.waiting = slices.DeleteFunc(b.waiting, func(next *lease) bool {
		if !b.admit(next) {
			return false
		}
		next.granted <- struct{}{}
		return true
	})
}

// admit gives a lease what it wants, if there is room or if it is the one that may exceed the budget. b.mu is held.
func (b *budget) admit(l *lease) bool {
	if b.exempt != l && b.held+l.wanted <= b.total && b.byOrigin[l.origin]+l.wanted <= b.share {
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
