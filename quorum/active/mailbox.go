package active

import (
	"errors"
	"sync"
)

var (
	errFull   = errors.New("mailbox is full")
	errClosed = errors.New("mailbox is closed")
)

// mailbox carries events to the goroutine of Loop.Run. It is not a channel, because senders must never block: one of
// them is Raft's state machine goroutine.
//
// It is bounded (I20) although post accepts every event:
//   - submit limits the requests, and each request has at most one deadline.
//   - The Core limits the entries and probes in flight, and each has one result.
//   - Leadership hints and consecutive claims are merged.
//   - Other entries are observed only if this node proposed them.
type mailbox struct {
	// wake holds one token while there may be events.
	wake chan struct{}

	// mu guards the following.
	mu     sync.Mutex
	events []Event
	// ops and bytes count the requests in events. queued and queuedBytes count those that wait in the Core.
	ops, bytes          int
	queued, queuedBytes int
	// hint is the latest leadership hint, or nil. lost is set if any hint since the last drain was "not leading".
	hint *LeadershipHint
	lost bool
	// brokers is set if the brokers changed since the last drain.
	brokers bool
	closed  bool
}

// submit adds a request, or returns errFull or errClosed.
func (m *mailbox) submit(op *Op) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.closed:
		return errClosed
	case m.ops+m.queued >= MaxQueuedOps, m.bytes+m.queuedBytes+op.size > MaxQueuedBytes:
		return errFull
	}
	m.ops++
	m.bytes += op.size
	m.events = append(m.events, Submitted{op})
	m.signal()
	return nil
}

// post adds an event that is not a request.
func (m *mailbox) post(ev Event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return
	}
	if !m.merge(ev) {
		m.events = append(m.events, ev)
	}
	m.signal()
}

// merge combines ev with a pending event if that loses no information, and reports whether it did.
func (m *mailbox) merge(ev Event) bool {
	if hint, ok := ev.(LeadershipHint); ok {
		m.lost = m.lost || !hint.Leading
		m.hint = &hint
		return true
	}
	if len(m.events) == 0 {
		return false
	}
	last := &m.events[len(m.events)-1]
	switch ev := ev.(type) {
	case Restored:
		_, same := (*last).(Restored)
		return same
	case Observed:
		// A later claim invalidates everything that an earlier claim invalidates.
		before, ok := (*last).(Observed)
		if ok && before.Claim && before.Applied && ev.Claim && ev.Applied {
			*last = ev
			return true
		}
	}
	return false
}

// brokersChanged makes the next drain return one BrokersChanged event.
func (m *mailbox) brokersChanged() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.brokers = true
	m.signal()
}

func (m *mailbox) signal() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// drain removes and returns all events.
func (m *mailbox) drain() []Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	events := append(m.hints(), m.events...)
	if m.brokers {
		events = append(events, BrokersChanged{})
	}
	m.events, m.hint, m.lost, m.brokers = nil, nil, false, false
	m.queued += m.ops // an estimate until the next setQueued
	m.queuedBytes += m.bytes
	m.ops, m.bytes = 0, 0
	return events
}

// hints condenses the leadership hints since the last drain into at most two. They are delivered before all other
// events, because ending a claim early is always safe.
//
// For example, "leading, not leading, leading" becomes "not leading, leading". The latest hint alone would hide the
// interruption.
func (m *mailbox) hints() []Event {
	var events []Event
	if m.lost && m.hint.Leading {
		events = append(events, LeadershipHint{Term: m.hint.Term})
	}
	if m.hint != nil {
		events = append(events, *m.hint)
	}
	return events
}

// setQueued records the number and size of the requests that wait in the Core.
func (m *mailbox) setQueued(ops, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.queued, m.queuedBytes = ops, bytes
}

// close rejects further events and returns the pending ones.
func (m *mailbox) close() []Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	events := m.events
	m.events = nil
	return events
}
