package replica

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

const (
	// sessionsPerFollowerMax limits the open sessions of one follower (I20). A follower uses up to three, but it may
	// reconnect before the leader notices that the old connection is closed.
	sessionsPerFollowerMax = 8
	// sweepsPerLagMax is the number of sweeps per replica.lag.time.max.ms. A sweep checks every partition of a session.
	sweepsPerLagMax = 10
)

// FetchSession is the leader's side of an incremental fetch session with a follower (KIP-227). It remembers the follower's
// position in each partition, so requests and responses list only the partitions that changed.
//
// Kafka's sessions shorten the messages, but its leader still reads every partition for every request. Here a partition
// notifies the session when it changes, and a fetch reads only the active partitions (ADR 0050). A partition becomes
// inactive when the follower is in the ISR and has received all records, the high watermark and the log start offset.
//
// Only one goroutine at a time may use a session. Each of its partitions has these states:
//
//	            new position, change of the partition, sweep
//	inactive  ----------------------------------------------->  active  -- error -->  removed
//	          <-----------------------------------------------
//	            in the ISR, and nothing left to send
//
// A follower outside the ISR keeps the partition active, because only a fetch can trigger the proposal to add it.
type FetchSession struct {
	m        *Manager
	follower int32
	waiter   *waiter
	entries  map[fsm.PartitionID]*sessionEntry
	// active lists the entries that the next pass reads, in the order in which they fill the response.
	active []*sessionEntry
	// positions is a scratch buffer for read.
	positions []FetchPartition
	nextSweep time.Time
	// responded is when the last fetch ended, or the session was opened. The next fetch proves that the follower was
	// still there at that time. Its arrival time proves nothing: it may have waited while this process was paused.
	responded time.Time
	// servesConsumers is true if consumers may read from the follower. They wait for its high watermark, so a new one ends
	// a waiting fetch.
	servesConsumers atomic.Bool

	// mu guards notified and sessionEntry.notified. It is acquired while Partition.mu is held.
	mu       sync.Mutex
	notified []*sessionEntry
}

// sessionEntry is one partition of a FetchSession.
type sessionEntry struct {
	session *FetchSession
	// position is what the follower last sent for the partition.
	position FetchPartition
	// watched is the partition that notifies this entry, or nil.
	watched *Partition
	// sentHigh and sentStable are the high watermark and the last stable offset in the last response. sentHigh is -1 if
	// the follower needs them again.
	sentHigh, sentStable int64
	// active and notified record whether the entry is in the session's lists of those names.
	active, notified bool
	removed          bool
}

// OpenFetchSession starts a session for a follower. The caller must close it. It returns nil if the broker is not
// registered or has too many sessions; the follower then fetches without one.
func (m *Manager) OpenFetchSession(follower int32) *FetchSession {
	img := m.image.Load()
	if img == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := img.Broker(follower); !ok || m.sessions[follower] >= sessionsPerFollowerMax {
		return nil
	}
	m.sessions[follower]++
	return &FetchSession{m: m, follower: follower, waiter: newWaiter(), responded: time.Now(), entries: map[fsm.PartitionID]*sessionEntry{}}
}

// Close ends the session. Call it exactly once.
func (s *FetchSession) Close() {
	for id := range s.entries {
		s.Forget(id)
	}
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if s.m.sessions[s.follower]--; s.m.sessions[s.follower] == 0 {
		delete(s.m.sessions, s.follower)
		s.m.contacts.forget(s.follower)
	}
}

// Forget removes a partition from the session.
func (s *FetchSession) Forget(id fsm.PartitionID) {
	if e, ok := s.entries[id]; ok {
		e.watch(nil)
		e.removed = true
		delete(s.entries, id)
	}
}

// Fetch is like Manager.Fetch, but req.Partitions lists only new partitions and changed positions, and the results omit
// inactive partitions. A partition whose result has an error leaves the session.
func (s *FetchSession) Fetch(ctx context.Context, req FetchRequest) []FetchResult {
	if req.Buffers == nil {
		req.Buffers = heapBuffers{}
	}
	for _, f := range req.Partitions {
		s.update(f)
	}
	b, registered := s.m.image.Load().Broker(s.follower)
	s.servesConsumers.Store(registered && b.ServesAsFollower())
	s.m.contacts.heard(s.follower, s.responded)
	s.maybeSweep(time.Now())
	results := s.read(req, true).repeat(ctx, req, s.waiter, func() readPass { return s.read(req, false) })
	s.recordResponse(results)
	s.responded = time.Now()
	return results
}

// update adds a partition to the session or changes its position.
func (s *FetchSession) update(f FetchPartition) {
	e, ok := s.entries[f.ID]
	if !ok {
		e = &sessionEntry{session: s}
		s.entries[f.ID] = e
	}
	if !ok || f.Offset <= e.position.Offset || f.CurrentLeaderEpoch != e.position.CurrentLeaderEpoch {
		e.sentHigh = -1 // the follower has truncated, or changed its leader epoch
	}
	e.position = f
	s.watchIfOpen(e)
	s.activate(e)
}

// watchIfOpen subscribes e to its partition, if this broker has opened it.
func (s *FetchSession) watchIfOpen(e *sessionEntry) {
	if p, err := s.m.partition(e.position.ID); err == nil { // otherwise the read returns the error
		e.watch(p)
	}
}

// maybeSweep periodically activates every partition, so that the leader records that the follower is still caught up.
// Without it, the first record after an idle hour would make the follower appear to be an hour behind, and the leader
// could remove it from the ISR.
func (s *FetchSession) maybeSweep(now time.Time) {
	if now.Before(s.nextSweep) {
		return
	}
	s.nextSweep = now.Add(s.m.cfg.LagMax / sweepsPerLagMax)
	for _, e := range s.entries {
		s.activate(e)
	}
}

func (s *FetchSession) activate(e *sessionEntry) {
	if !e.active {
		e.active = true
		s.active = append(s.active, e)
	}
}

// activateNotified runs before each pass. A change during the pass notifies the entry again, so no change is missed.
func (s *FetchSession) activateNotified() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.notified {
		e.notified = false
		s.activate(e)
	}
	s.notified = s.notified[:0]
}

// read reads the active partitions and deactivates those with nothing to report. The results are parallel to s.active.
func (s *FetchSession) read(req FetchRequest, first bool) readPass {
	s.activateNotified()
	s.active = slices.DeleteFunc(s.active, func(e *sessionEntry) bool { return e.removed })
	s.positions = s.positions[:0]
	for _, e := range s.active {
		s.positions = append(s.positions, e.position)
	}
	req.Partitions = s.positions
	pass := s.m.readAll(req, first)
	n := 0
	for i, e := range s.active {
		res := &pass.results[i]
		if e.watched == nil && res.Err == nil { // the partition was opened after update
			s.watchIfOpen(e)
			e.notify(true)
		}
		moved := res.HighWatermark != e.sentHigh || res.LastStableOffset != e.sentStable
		pass.complete = pass.complete || moved && res.inSync && s.servesConsumers.Load()
		if e.active = !res.inSync || moved; e.active {
			s.active[n], pass.results[n] = e, *res
			n++
		}
	}
	s.active, pass.results = s.active[:n], pass.results[:n]
	return pass
}

// recordResponse notes what the follower is about to receive. Partitions that got records move to the end of the list, so
// that a few busy partitions cannot fill every response.
func (s *FetchSession) recordResponse(results []FetchResult) {
	var served []*sessionEntry
	waiting := s.active[:0]
	for i, e := range s.active {
		res := &results[i]
		e.sentHigh, e.sentStable = res.HighWatermark, res.LastStableOffset
		switch {
		case res.Err != nil:
			s.Forget(res.ID)
		case res.inSync:
			e.active = false
		case len(res.Records) > 0:
			served = append(served, e)
		default:
			waiting = append(waiting, e)
		}
	}
	s.active = waiting
	s.active = append(s.active, served...)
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
		old.waiters.sessions = slices.DeleteFunc(old.waiters.sessions, func(other *sessionEntry) bool { return other == e })
		old.mu.Unlock()
	}
	if p != nil {
		p.mu.Lock()
		p.waiters.sessions = append(p.waiters.sessions, e)
		p.mu.Unlock()
	}
}

// notify marks the partition as changed. If urgent is true, it also wakes a waiting fetch. A new high watermark is
// urgent only for a follower that serves consumers. Otherwise it travels with the next response.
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
