package replica

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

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

// sessionsPerFollowerMax limits the open sessions of one follower (I20). A follower uses up to three, but it may
// reconnect before the leader notices that the old connection is closed.
const sessionsPerFollowerMax = 8

// FetchSession is the leader's side of a follower's fetch session. A partition becomes inactive when the follower is in the
// ISR and has received all records, the high watermark and the log start offset.
//
// A follower outside the ISR keeps the partition active until it is proposed, because only a fetch triggers that proposal.
type FetchSession struct {
	session
	follower int32
	// responded is when the last fetch ended, or the session was opened. The next fetch proves that the follower was
	// still there at that time. Its arrival time proves nothing: it may have waited while this process was paused.
	responded time.Time
	// endPoll makes the current fetch return without a wait, or else the next one. The follower's request to end a poll
	// uses another connection, so it can overtake that poll.
	endPoll atomic.Bool
}

// OpenFetchSession starts a session for a follower. The caller must close it. It returns nil if the broker is not
// registered or has too many sessions; the follower then fetches without one.
func (m *Manager) OpenFetchSession(follower int32) *FetchSession {
	return m.fetchServer.openSession(follower)
}

func (fs *fetchServer) openSession(follower int32) *FetchSession {
	img := fs.images.latest.Load()
	if img == nil {
		return nil
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if _, ok := img.Broker(follower); !ok || len(fs.sessions[follower]) >= sessionsPerFollowerMax {
		return nil
	}
	s := &FetchSession{session: fs.newSession(), follower: follower, responded: time.Now()}
	fs.sessions[follower] = append(fs.sessions[follower], s)
	return s
}

// endPolls ends the long polls of a follower that has new partitions to fetch.
func (fs *fetchServer) endPolls(follower int32) {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	for _, s := range fs.sessions[follower] {
		s.endPoll.Store(true)
		s.waiter.signal()
	}
}

// Close ends the session. Call it exactly once.
func (s *FetchSession) Close() {
	s.forgetAll()
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	others := slices.DeleteFunc(s.server.sessions[s.follower], func(other *FetchSession) bool { return other == s })
	if s.server.sessions[s.follower] = others; len(others) == 0 {
		delete(s.server.sessions, s.follower)
		s.server.contacts.forget(s.follower)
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
	b, registered := s.server.images.latest.Load().Broker(s.follower)
	s.servesConsumers.Store(registered && b.ServesAsFollower())
	s.server.contacts.heard(s.follower, s.responded)
	if s.server.images.knowsBrokerEpoch(req) {
		s.lastFetch.Store(&sessionFetch{follower: s.follower, at: time.Now()})
	}
	results := s.read(req, true).repeat(ctx, req, s.waiter, func() readPass { return s.read(req, false) })
	s.recordResponse(results)
	for i := range results {
		if results[i].Err != nil {
			s.Forget(results[i].ID)
		}
	}
	s.responded = time.Now()
	return results
}

// sessionFetch is the arrival of a follower's fetch.
type sessionFetch struct {
	follower int32
	at       time.Time
}

// recordIdleFetches records the latest fetch of each session that has the partition. A fetch does not visit an inactive
// partition, so this must run before the leader uses the time of a fetch, appends, or loses a session. Otherwise the first
// record after an idle hour would make a follower appear to be an hour behind. mu must be held.
func (p *Partition) recordIdleFetches() {
	if p.leader == nil {
		return
	}
	for _, e := range p.waiters.sessions {
		if f := e.session.lastFetch.Load(); f != nil {
			p.leader.recordIdleFetch(f.follower, f.at)
		}
	}
}

// update adds a partition to the session or changes its position.
func (s *FetchSession) update(f FetchPartition) {
	if e, ok := s.entries[f.ID]; ok && (f.Offset <= e.position.Offset || f.CurrentLeaderEpoch != e.position.CurrentLeaderEpoch) {
		e.sentHigh = unsent // the follower has truncated, or changed its leader epoch
	}
	s.setPosition(f)
}

// read is one pass of a fetch. A partition that is active although the follower has caught up has new offsets to report.
func (s *FetchSession) read(req FetchRequest, first bool) readPass {
	pass := s.readActive(req, first)
	pass.complete = s.endPoll.Swap(false) || pass.complete
	for i := range pass.results {
		pass.complete = pass.complete || pass.results[i].caughtUp && s.servesConsumers.Load()
	}
	return pass
}

// ConsumerSession is the fetch session of a consumer. A partition becomes inactive when the consumer has reached the high
// watermark, or with read_committed the last stable offset.
//
// As in Kafka, a partition with an error stays in the session, and every response repeats the error. A consumer does not
// send an unchanged position again.
type ConsumerSession struct {
	session
	nextSweep time.Time
}

// sweepsPerLagMax is the number of sweeps per replica.lag.time.max.ms.
const sweepsPerLagMax = 10

// OpenConsumerSession starts a session. The caller limits its size, and must close it.
func (m *Manager) OpenConsumerSession() *ConsumerSession {
	s := &ConsumerSession{session: m.fetchServer.newSession()}
	s.consumer = true
	return s
}

// Close ends the session.
func (s *ConsumerSession) Close() { s.forgetAll() }

// Update adds partitions to the session, or changes their positions.
func (s *ConsumerSession) Update(positions []FetchPartition) {
	s.refreshActive() // frees forgotten partitions, even if no Fetch follows
	for _, f := range positions {
		s.setPosition(f)
	}
}

// Resend makes the next Fetch return every partition. Call it if the consumer did not get the last results.
func (s *ConsumerSession) Resend() {
	for _, e := range s.entries {
		e.sentHigh = unsent
		s.activate(e)
	}
}

// maybeSweep periodically activates every partition, for the results that depend on time. For example, a follower that has
// lost contact with its leader sends its consumers back.
func (s *ConsumerSession) maybeSweep(now time.Time) {
	if now.Before(s.nextSweep) {
		return
	}
	s.nextSweep = now.Add(s.server.lagMax / sweepsPerLagMax)
	for _, e := range s.entries {
		s.activate(e)
	}
}

// Fetch is like Manager.Fetch for the partitions of the session; it ignores req.Partitions. The results omit a partition
// if they would only repeat its offsets.
func (s *ConsumerSession) Fetch(ctx context.Context, req FetchRequest) []FetchResult {
	if req.Buffers == nil {
		req.Buffers = heapBuffers{}
	}
	s.maybeSweep(time.Now())
	read := func() readPass { return s.readActive(req, false) }
	pass := read()
	results := pass.results
	if !pass.complete || pass.needed > 0 {
		if req.Waited != nil {
			defer req.Waited(time.Now())
		}
		results = pass.repeat(ctx, req, s.waiter, read)
	}
	var changed []FetchResult
	for i, e := range s.active {
		if res := &results[i]; res.Size() > 0 || res.refuses() || e.moved(res) {
			changed = append(changed, *res)
		}
	}
	s.recordResponse(results)
	return changed
}
