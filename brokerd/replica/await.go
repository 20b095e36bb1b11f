package replica

import (
	"context"

	"github.com/skiffmq/skiff/fsm"
)

// AwaitReplicated waits until the in-sync replicas have each append, or until it is certain that this broker
// cannot tell (I13). The errors are in the order of the appends; nil means replicated. When ctx ends the rest is
// answered with ErrRequestTimedOut.
func (m *Manager) AwaitReplicated(ctx context.Context, appends []Appended) []error {
	return await(ctx, m, appends)
}

// outcome is a change of a partition that is complete only when other replicas have it, too.
type delayedOp interface {
	partition() fsm.PartitionID
	// news is what a waiter must hear of to look again.
	event() event
	// decide reports whether the outcome is known, and the error if it is a failure.
	done(p *Partition) (done bool, err error)
}

// await waits until every outcome is known or ctx ends. The errors are in the order of the outcomes.
func await[T delayedOp](ctx context.Context, m *Manager, ops []T) []error {
	a := pendingOps[T]{m: m, ops: ops, errs: make([]error, len(ops)), done: make([]bool, len(ops))}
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

// awaited is the progress of one call of await.
type pendingOps[T delayedOp] struct {
	m    *Manager
	ops  []T
	errs []error
	done []bool
}

// look asks about what is not decided yet and reports whether all is.
func (a *pendingOps[T]) check() bool {
	all := true
	for i, x := range a.ops {
		if a.done[i] {
			continue
		}
		p, err := a.m.partition(x.partition())
		if err != nil {
			a.done[i], a.errs[i] = true, ErrNotLeaderOrFollower
			continue
		}
		a.done[i], a.errs[i] = x.done(p)
		all = all && a.done[i]
	}
	return all
}

func (a *pendingOps[T]) addWaiter(w *waiter) bool {
	for i, x := range a.ops {
		if p, err := a.m.partition(x.partition()); err == nil && !a.done[i] && !p.addWaiter(w, x.event()) {
			return false
		}
	}
	return true
}

func (a *pendingOps[T]) removeWaiter(w *waiter) {
	for _, x := range a.ops {
		if p, err := a.m.partition(x.partition()); err == nil {
			p.removeWaiter(w)
		}
	}
}

// timedOut answers what is not decided.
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
