package replica

import (
	"context"

	"github.com/skiffmq/skiff/fsm"
)

// Append appends one record batch to a partition that this broker leads. The bytes are stamped in place and must
// not be used by the caller until Append returns. Errors: those of this package, partlog and recordbatch.
func (m *Manager) Append(id fsm.PartitionID, records []byte, o AppendOptions) (Appended, error) {
	p, err := m.partition(id)
	if err != nil {
		return Appended{}, err
	}
	size := len(records)
	a, err := p.append(records, o)
	m.counters.appended(size, err)
	return a, err
}

// AwaitReplicated waits until the in-sync replicas have each append, or until it is certain that this broker
// cannot tell (I13). The errors are in the order of the appends; nil means replicated. When ctx ends the rest is
// answered with ErrRequestTimedOut.
func (m *Manager) AwaitReplicated(ctx context.Context, appends []Appended) []error {
	return await(ctx, m, appends)
}

// outcome is a change of a partition that is complete only when other replicas have it, too.
type outcome interface {
	partition() fsm.PartitionID
	// news is what a waiter must hear of to look again.
	news() waitFor
	// decide reports whether the outcome is known, and the error if it is a failure.
	decide(p *Partition) (decided bool, err error)
}

// await waits until every outcome is known or ctx ends. The errors are in the order of the outcomes.
func await[T outcome](ctx context.Context, m *Manager, outcomes []T) []error {
	a := awaited[T]{m: m, outcomes: outcomes, errs: make([]error, len(outcomes)), decided: make([]bool, len(outcomes))}
	if a.look() {
		return a.errs
	}
	w := newWaiter()
	defer a.withdraw(w)
	if !a.enlist(w) {
		return a.timedOut()
	}
	for !a.look() {
		select {
		case <-w.wake:
		case <-ctx.Done():
			a.look()
			return a.timedOut()
		}
	}
	return a.errs
}

// awaited is the progress of one call of await.
type awaited[T outcome] struct {
	m        *Manager
	outcomes []T
	errs     []error
	decided  []bool
}

// look asks about what is not decided yet and reports whether all is.
func (a *awaited[T]) look() bool {
	all := true
	for i, x := range a.outcomes {
		if a.decided[i] {
			continue
		}
		p, err := a.m.partition(x.partition())
		if err != nil {
			a.decided[i], a.errs[i] = true, ErrNotLeaderOrFollower
			continue
		}
		a.decided[i], a.errs[i] = x.decide(p)
		all = all && a.decided[i]
	}
	return all
}

func (a *awaited[T]) enlist(w *waiter) bool {
	for i, x := range a.outcomes {
		if p, err := a.m.partition(x.partition()); err == nil && !a.decided[i] && !p.enlist(w, x.news()) {
			return false
		}
	}
	return true
}

func (a *awaited[T]) withdraw(w *waiter) {
	for _, x := range a.outcomes {
		if p, err := a.m.partition(x.partition()); err == nil {
			p.withdraw(w)
		}
	}
}

// timedOut answers what is not decided.
func (a *awaited[T]) timedOut() []error {
	for i := range a.errs {
		if !a.decided[i] {
			a.errs[i] = ErrRequestTimedOut
		}
	}
	return a.errs
}

func (p *Partition) enlist(w *waiter, news waitFor) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiters.add(w, news)
}

func (p *Partition) withdraw(w *waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiters.remove(w)
}

// ListOffset answers by time, as leader.
func (m *Manager) ListOffset(id fsm.PartitionID, q ListOffsetQuery) (ListOffsetResult, error) {
	p, err := m.partition(id)
	if err != nil {
		return ListOffsetResult{}, err
	}
	return p.listOffset(q)
}

// EpochEnd tells, as leader, where a leader epoch ended (Kafka's OffsetForLeaderEpoch).
func (m *Manager) EpochEnd(id fsm.PartitionID, currentLeaderEpoch, epoch int32) (EpochEnd, error) {
	p, err := m.partition(id)
	if err != nil {
		return EpochEnd{Epoch: noEpoch, EndOffset: -1}, err
	}
	return p.epochEnd(currentLeaderEpoch, epoch)
}
