package quorum

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/active"
)

// proposalsMax limits the proposals queued for Raft. The controller limits their bytes.
const proposalsMax = 64

// proposer implements active.Log on top of Raft. One goroutine submits entries in order, and separate goroutines wait
// for the results. Every proposal completes by its deadline, even if Raft hangs.
type proposer struct {
	raft    *raft.Raft // set by start
	queue   chan *proposal
	stop    chan struct{}
	stopped sync.Once
	wg      sync.WaitGroup

	// blockedByTransfer is called when Raft rejects an entry because a leadership transfer is in progress.
	blockedByTransfer func()
}

var _ active.Log = (*proposer)(nil)

func newProposer() *proposer {
	return &proposer{queue: make(chan *proposal, proposalsMax), stop: make(chan struct{})}
}

// start must be called once, before the first Propose.
func (p *proposer) start(r *raft.Raft, blockedByTransfer func()) {
	p.raft, p.blockedByTransfer = r, blockedByTransfer
	p.wg.Go(p.run)
}

// proposal is an entry that has no result yet.
type proposal struct {
	entry    []byte
	deadline time.Time
	answer   chan active.Answer // capacity 1
	once     sync.Once
	// done is closed when the result has been sent.
	done chan struct{}

	// owned resolves the race between submit and giveUp. If giveUp sets it first, Raft never sees the entry.
	owned atomic.Bool
}

// tryOwn reports whether the caller is the first to set owned.
func (pr *proposal) tryOwn() bool { return pr.owned.CompareAndSwap(false, true) }

// Propose queues the entry. See active.Log.
func (p *proposer) Propose(entry []byte, timeout time.Duration) <-chan active.Answer {
	pr := &proposal{entry: entry, deadline: time.Now().Add(timeout), answer: make(chan active.Answer, 1), done: make(chan struct{})}
	select {
	case <-p.stop:
		pr.complete(active.Answer{Err: fmt.Errorf("%w: the node is stopping", active.ErrNotAppended)})
		return pr.answer
	default:
	}
	select {
	case p.queue <- pr:
		p.wg.Go(func() { p.watch(pr, timeout) })
	default:
		pr.complete(active.Answer{Err: fmt.Errorf("%w: %d proposals are already queued", active.ErrNotAppended, proposalsMax)})
	}
	return pr.answer
}

// watch fails the proposal on timeout or shutdown.
func (p *proposer) watch(pr *proposal, timeout time.Duration) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-pr.done:
	case <-timer.C:
		pr.giveUp("deadline exceeded")
	case <-p.stop:
		pr.giveUp("the node is stopping")
	}
}

// giveUp fails the proposal. The outcome is unknown if the entry has already been submitted.
func (pr *proposal) giveUp(why string) {
	err := active.ErrUnknown
	if pr.tryOwn() {
		err = active.ErrNotAppended
	}
	pr.complete(active.Answer{Err: fmt.Errorf("%w: %s", err, why)})
}

func (pr *proposal) complete(a active.Answer) {
	pr.once.Do(func() {
		pr.answer <- a
		close(pr.done)
	})
}

// run submits entries to Raft in the order they were proposed.
func (p *proposer) run() {
	for {
		select {
		case pr := <-p.queue:
			p.submit(pr)
		case <-p.stop:
			return
		}
	}
}

func (p *proposer) submit(pr *proposal) {
	left := time.Until(pr.deadline)
	if left <= 0 || !pr.tryOwn() {
		return // watch completes the proposal
	}
	future := p.raft.Apply(pr.entry, left)
	cancelWaitOn(future, pr.done)
	p.wg.Go(func() {
		pr.complete(answerOf(future))
		if errors.Is(future.Error(), raft.ErrLeadershipTransferInProgress) {
			p.blockedByTransfer()
		}
	})
}

// awaitFuture returns the error of a future, or raft.ErrRaftShutdown if ctx is done first.
func awaitFuture(ctx context.Context, future raft.Future) error {
	expired := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { close(expired) })
	defer stop()
	cancelWaitOn(future, expired)
	return future.Error()
}

// cancelWaitOn makes future.Error return when the channel is closed. Raft never completes some futures at shutdown
// (hashicorp/raft#498). The future has a ShutdownCh field for this, but Raft leaves it unset and the type is private,
// hence the reflection. A test fails if the field disappears.
func cancelWaitOn(future raft.Future, over chan struct{}) {
	v := reflect.ValueOf(future)
	if v.Kind() != reflect.Pointer {
		return // the future has already failed
	}
	field := v.Elem().FieldByName("ShutdownCh")
	if field.IsValid() && field.CanSet() && field.Type() == reflect.TypeOf(over) {
		field.Set(reflect.ValueOf(over))
	}
}

func answerOf(future raft.ApplyFuture) active.Answer {
	if err := future.Error(); err != nil {
		if isNotAppended(err) {
			return active.Answer{Err: fmt.Errorf("%w: %w", active.ErrNotAppended, err)}
		}
		return active.Answer{Err: fmt.Errorf("%w: %w", active.ErrUnknown, err)}
	}
	result, ok := future.Response().(fsm.Result)
	if !ok {
		return active.Answer{Err: fmt.Errorf("%w: unexpected state machine result of type %T", active.ErrUnknown, future.Response())}
	}
	return active.Answer{Result: result}
}

// isNotAppended reports whether err guarantees that the entry is not in the log. ErrLeadershipLost and ErrRaftShutdown
// do not.
func isNotAppended(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout) ||
		errors.Is(err, raft.ErrLeadershipTransferInProgress)
}

// close fails all pending proposals and waits for the goroutines. Raft may still be running.
func (p *proposer) close() {
	p.stopped.Do(func() { close(p.stop) })
	p.wg.Wait()
}
