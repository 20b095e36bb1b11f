package replica

import (
	"context"

	"github.com/skiffmq/skiff/fsm"
)

// AwaitReplicated waits until each append is replicated to the ISR or has failed (I13). It returns one error for each
// append, nil for success. When ctx ends, the remaining appends get ErrRequestTimedOut.
func (m *Manager) AwaitReplicated(ctx context.Context, appends []Appended) []error {
	return await(ctx, m.partitions, appends)
}

// delayedOp is a change to a partition that completes when the followers have applied it. Kafka keeps such operations
// in a "purgatory"; here the request's own goroutine waits.
type delayedOp interface {
	partition() fsm.PartitionID
	// event returns the event that can complete the operation.
	event() event
	// done reports whether the operation has completed, and returns its error.
	done(p *Partition) (done bool, err error)
}

// await waits until all operations have completed or ctx ends, and returns their errors in order. It checks again after
// registering its waiter, so it cannot miss an event.
//
// The first check needs no waiter, and often suffices with a single replica. A timeout undoes nothing: the records stay
// in the log and may still be committed.
func await[T delayedOp](ctx context.Context, partitions *partitionSet, ops []T) []error {
	a := pendingOps[T]{partitions: partitions, ops: ops, errs: make([]error, len(ops))}
	a.done = make([]bool, len(ops))
	if a.check() {
		return a.errs
	}
	w := newWaiter()
	defer a.removeWaiter(w)
	if !a.addWaiter(w) {
		return a.timedOut()
	}
	for !a.check() {
		select {
		case <-w.wake:
		case <-ctx.Done():
			a.check()
			return a.timedOut()
		}
	}
	return a.errs
}

// pendingOps is the state of one call of await.
type pendingOps[T delayedOp] struct {
	partitions *partitionSet
	ops        []T
	errs       []error
	done       []bool
}

// check polls the unfinished operations and reports whether all are done.
func (a *pendingOps[T]) check() bool {
	all := true
	for i, x := range a.ops {
		if a.done[i] {
			continue
		}
		p, err := a.partitions.get(x.partition())
		if err != nil {
			a.done[i], a.errs[i] = true, ErrNotLeaderOrFollower
			continue
		}
		a.done[i], a.errs[i] = x.done(p)
		all = all && a.done[i]
	}
	return all
}

// addWaiter registers w with the partitions of the unfinished operations. It returns false if a wait list is full.
func (a *pendingOps[T]) addWaiter(w *waiter) bool {
	for i, x := range a.ops {
		if p, err := a.partitions.get(x.partition()); err == nil && !a.done[i] && !p.addWaiter(w, x.event()) {
			return false
		}
	}
	return true
}

func (a *pendingOps[T]) removeWaiter(w *waiter) {
	for _, x := range a.ops {
		if p, err := a.partitions.get(x.partition()); err == nil {
			p.removeWaiter(w)
		}
	}
}

// timedOut fails the unfinished operations and returns all errors.
func (a *pendingOps[T]) timedOut() []error {
	for i := range a.errs {
		if !a.done[i] {
			a.errs[i] = ErrRequestTimedOut
		}
	}
	return a.errs
}

func (p *Partition) addWaiter(w *waiter, ev event) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiters.add(w, ev)
}

func (p *Partition) removeWaiter(w *waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiters.remove(w)
}
