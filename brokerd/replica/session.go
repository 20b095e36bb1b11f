package replica

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/skiffmq/skiff/fsm"
)

// unsent is sessionEntry.sentHigh while the client needs the partition's offsets, even if they do not change.
const unsent int64 = -1

// session is the part of an incremental fetch session (KIP-227) that followers and consumers share. It remembers the
// client's position in each partition, so requests and responses list only the partitions that changed.
//
// Kafka's sessions shorten the messages, but its broker still reads every partition for every request. Here a partition
// notifies the session when it changes, and a fetch reads only the active partitions
// (docs/internals/design/replication.md#fetch-sessions):
//
//	            new position, change of the partition
//	inactive  ----------------------------------------------->  active
//	          <-----------------------------------------------
//	            nothing left to send
//
// Only one goroutine at a time may use a session.
type session struct {
	server *fetchServer
	// consumer is true for a ConsumerSession.
	consumer bool
	waiter   *waiter
	entries  map[fsm.PartitionID]*sessionEntry
	// active lists the entries that the next pass reads, in the order in which they fill the response.
	active []*sessionEntry
	// positions is a scratch buffer for readActive.
	positions []FetchPartition
	// lastFetch is nil for a consumer, and before a follower's first fetch.
	lastFetch atomic.Pointer[sessionFetch]
	// servesConsumers is true if consumers may read from the follower. They wait for its high watermark, so a new one ends
	// a waiting fetch.
	servesConsumers atomic.Bool

	// mu guards notified and sessionEntry.notified. It is acquired while Partition.mu is held.
	mu       sync.Mutex
	notified []*sessionEntry
}

// sessionEntry is one partition of a session.
type sessionEntry struct {
	session *session
	// position is what the client last sent for the partition.
	position FetchPartition
	// watched is the partition that notifies this entry, or nil.
	watched *Partition
	// sentHigh, sentStable and sentStart are the high watermark, the last stable offset and the log start offset in the
	// last response.
	sentHigh, sentStable, sentStart int64
	// active and notified record whether the entry is in the session's lists of those names.
	active, notified bool
	removed          bool
}

func (fs *fetchServer) newSession() session {
	return session{server: fs, waiter: newWaiter(), entries: map[fsm.PartitionID]*sessionEntry{}}
}

// Forget removes a partition from the session.
func (s *session) Forget(id fsm.PartitionID) {
	if e, ok := s.entries[id]; ok {
		e.watch(nil)
		e.removed = true
		delete(s.entries, id)
	}
}

func (s *session) forgetAll() {
	for id := range s.entries {
		s.Forget(id)
	}
}

// setPosition adds a partition to the session or changes its position.
func (s *session) setPosition(f FetchPartition) {
	e, ok := s.entries[f.ID]
	if !ok {
		e = &sessionEntry{session: s, sentHigh: unsent}
		s.entries[f.ID] = e
	}
	e.position = f
	if p, err := s.server.contacts.requested(f.ID); err == nil { // otherwise the read returns the error
		e.watch(p)
	}
	s.activate(e)
}

func (s *session) activate(e *sessionEntry) {
	if !e.active {
		e.active = true
		s.active = append(s.active, e)
	}
}

// refreshActive activates the notified entries and drops the removed ones. It runs before each pass. A change during the
// pass notifies the entry again, so no change is missed.
func (s *session) refreshActive() {
	s.mu.Lock()
	for _, e := range s.notified {
		e.notified = false
		s.activate(e)
	}
	s.notified = s.notified[:0]
	s.mu.Unlock()
	s.active = slices.DeleteFunc(s.active, func(e *sessionEntry) bool { return e.removed })
}

// readActive reads the active partitions, and deactivates those that have nothing to report. The results are parallel to
// s.active.
func (s *session) readActive(req FetchRequest, first bool) readPass {
	s.refreshActive()
	s.positions = s.positions[:0]
	for _, e := range s.active {
		s.positions = append(s.positions, e.position)
	}
	req.Partitions = s.positions
	pass := s.server.readAll(req, first)
	n := 0
	for i, e := range s.active {
		res := &pass.results[i]
		if res.Err == nil && res.source != e.watched { // the partition was opened after setPosition
			e.watch(res.source)
			e.notify(true)
		}
		if e.active = !res.caughtUp || e.moved(res); e.active {
			s.active[n], pass.results[n] = e, *res
			n++
		}
	}
	s.active, pass.results = s.active[:n], pass.results[:n]
	return pass
}

// recordResponse notes what the client is about to receive. results is parallel to s.active. Partitions that got records
// move to the end of the list, so that a few busy partitions cannot fill every response.
func (s *session) recordResponse(results []FetchResult) {
	var served []*sessionEntry
	waiting := s.active[:0]
	for i, e := range s.active {
		res := &results[i]
		e.sentHigh, e.sentStable, e.sentStart = res.HighWatermark, res.LastStableOffset, res.LogStartOffset
		if res.Err != nil {
			e.sentHigh = unsent
		}
		switch {
		case res.caughtUp:
			e.active = false
		case res.Size() > 0:
			served = append(served, e)
		default:
			waiting = append(waiting, e)
		}
	}
	s.active = waiting
	s.active = append(s.active, served...)
}

// moved reports whether res has other offsets than the last response. A follower reports its own log start offset, and
// is not caught up while that is too low.
func (e *sessionEntry) moved(res *FetchResult) bool {
	return res.HighWatermark != e.sentHigh || res.LastStableOffset != e.sentStable || e.session.consumer && res.LogStartOffset != e.sentStart
}

// watch subscribes the entry to the changes of p, and ends any earlier subscription. p may be nil.
func (e *sessionEntry) watch(p *Partition) {
	old := e.watched
	if old == p {
		return
	}
	e.watched = p
	if old != nil {
		old.mu.Lock()
		old.recordIdleFetches()
		old.waiters.unsubscribe(e)
		old.mu.Unlock()
	}
	if p != nil {
		p.mu.Lock()
		p.waiters.subscribe(e)
		p.mu.Unlock()
	}
}

// notify marks the partition as changed. If urgent is true, it also wakes a waiting fetch.
func (e *sessionEntry) notify(urgent bool) {
	s := e.session
	s.mu.Lock()
	if !e.notified {
		e.notified = true
		s.notified = append(s.notified, e)
	}
	s.mu.Unlock()
	if urgent {
		s.waiter.signal()
	}
}
