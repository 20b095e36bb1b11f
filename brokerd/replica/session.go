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
	// sweepsPerLagMax is the number of sweeps per replica.lag.time.max.ms.
	sweepsPerLagMax = 10
	// unsent is sessionEntry.sentHigh while the client needs the partition's offsets, even if they do not change.
	unsent int64 = -1
)

// Session is the incremental fetch session (KIP-227) of a follower or a consumer. It remembers the client's position in
// each partition, so requests and responses list only the partitions that changed.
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
// A consumer has nothing left at the high watermark, or with read_committed at the last stable offset. A follower needs
// all records and offsets. It must also be in the ISR or proposed for it, because only a read triggers that proposal.
//
// Only one goroutine at a time may use a session.
type Session struct {
	server    *fetchServer
	replicaID int32
	waiter    *waiter
	entries   map[fsm.PartitionID]*sessionEntry
	// active lists the entries that the next pass reads, in the order in which they fill the response.
	active []*sessionEntry
	// positions is a scratch buffer for read.
	positions []FetchPartition
	// nextSweep is only for a consumer; see maybeSweep.
	nextSweep time.Time

	// The following fields are only for a follower, because the leader depends on its fetches.
	//
	// lastFetch is when the last fetch arrived, or nil; see recordIdleFetches.
	lastFetch atomic.Pointer[time.Time]
	// responded is when the last fetch ended, or the session was opened. The next fetch proves that the follower was
	// still there at that time. Its arrival time proves nothing: it may have waited while this process was paused.
	responded time.Time
	// endPoll makes the current fetch return without a wait, or else the next one. The follower's request to end a poll
	// uses another connection, so it can overtake that poll.
	endPoll atomic.Bool
	// servesConsumers is true if consumers may read from the follower. They wait for its high watermark, so a new one
	// ends a waiting fetch.
	servesConsumers atomic.Bool

	// mu guards notified and sessionEntry.notified. It is acquired while Partition.mu is held.
	mu       sync.Mutex
	notified []*sessionEntry
}

// sessionEntry is one partition of a session.
type sessionEntry struct {
	session *Session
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

// OpenSession starts a session for a follower, or for ConsumerReplicaID. The caller must close it, and limits the size
// of a consumer's. The result is nil for a follower that is not registered or has too many sessions.
func (m *Manager) OpenSession(replicaID int32) *Session { return m.fetchServer.openSession(replicaID) }

func (fs *fetchServer) openSession(replicaID int32) *Session {
	s := &Session{server: fs, replicaID: replicaID, waiter: newWaiter(), entries: map[fsm.PartitionID]*sessionEntry{}}
	if !s.isFollower() {
		return s
	}
	img := fs.images.latest.Load()
	if img == nil {
		return nil
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if _, ok := img.Broker(replicaID); !ok || len(fs.sessions[replicaID]) >= sessionsPerFollowerMax {
		return nil
	}
	s.responded, fs.sessions[replicaID] = time.Now(), append(fs.sessions[replicaID], s)
	return s
}

func (s *Session) isFollower() bool { return s.replicaID != ConsumerReplicaID }

// Close ends the session. Call it exactly once.
func (s *Session) Close() {
	for id := range s.entries {
		s.Forget(id)
	}
	if !s.isFollower() {
		return
	}
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	others := slices.DeleteFunc(s.server.sessions[s.replicaID], func(other *Session) bool { return other == s })
	if s.server.sessions[s.replicaID] = others; len(others) == 0 {
		delete(s.server.sessions, s.replicaID)
		s.server.contacts.forget(s.replicaID)
	}
}

// Update adds partitions to the session, or changes their positions.
func (s *Session) Update(positions []FetchPartition) {
	if !s.isFollower() {
		s.refreshActive() // frees forgotten partitions, even if a quota prevents the Fetch
	}
	for _, f := range positions {
		e, ok := s.entries[f.ID]
		if !ok {
			e = &sessionEntry{session: s, sentHigh: unsent}
			s.entries[f.ID] = e
		}
		if s.isFollower() && (f.Offset <= e.position.Offset || f.CurrentLeaderEpoch != e.position.CurrentLeaderEpoch) {
			e.sentHigh = unsent // the follower has truncated, or changed its leader epoch
		}
		e.position = f
		if p, err := s.server.contacts.requested(f.ID); err == nil { // otherwise the read returns the error
			e.watch(p)
		}
		s.activate(e)
	}
}

// Forget removes a partition from the session.
func (s *Session) Forget(id fsm.PartitionID) {
	if e, ok := s.entries[id]; ok {
		e.watch(nil)
		e.removed = true
		delete(s.entries, id)
	}
}

// Resend makes the next Fetch return every partition. Call it if the client did not get the last results.
func (s *Session) Resend() {
	for _, e := range s.entries {
		e.sentHigh = unsent
		s.activate(e)
	}
}

// Fetch is like Manager.Fetch for the partitions of the session that have changed. It ignores req.Partitions.
func (s *Session) Fetch(ctx context.Context, req FetchRequest) []FetchResult {
	if req.Buffers == nil {
		req.Buffers = heapBuffers{}
	}
	if s.isFollower() {
		s.recordContact(req)
		defer func() { s.responded = time.Now() }()
	} else {
		s.maybeSweep(time.Now())
	}
	pass := s.read(req, true)
	if pass.final() {
		return s.respond(pass.results)
	}
	if req.Waited != nil {
		defer req.Waited(time.Now())
	}
	return s.respond(pass.repeat(ctx, req, s.waiter, func() readPass { return s.read(req, false) }))
}

// recordContact records that a follower's fetch has arrived.
func (s *Session) recordContact(req FetchRequest) {
	b, registered := s.server.images.latest.Load().Broker(s.replicaID)
	s.servesConsumers.Store(registered && b.ServesAsFollower())
	s.server.contacts.heard(s.replicaID, s.responded)
	if s.server.images.knowsBrokerEpoch(req) {
		s.lastFetch.Store(new(time.Now()))
	}
}

// maybeSweep periodically activates every partition, for the results that depend on time. For example, a follower that
// has lost contact with its leader sends its consumers back.
func (s *Session) maybeSweep(now time.Time) {
	if now.Before(s.nextSweep) {
		return
	}
	s.nextSweep = now.Add(s.server.lagMax / sweepsPerLagMax)
	for _, e := range s.entries {
		s.activate(e)
	}
}

// read is one pass of a fetch. It reads the active partitions, and deactivates those that have nothing to report.
// The results are parallel to s.active.
func (s *Session) read(req FetchRequest, first bool) readPass {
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
		if res.Err == nil && res.source != e.watched { // the partition was opened after Update
			e.watch(res.source)
			e.notify(true)
		}
		if e.active = !res.caughtUp || e.moved(res); e.active {
			s.active[n], pass.results[n] = e, *res
			n++
			// A partition that stays active although the follower has caught up has new offsets to report.
			pass.complete = pass.complete || res.caughtUp && s.servesConsumers.Load()
		}
	}
	s.active, pass.results = s.active[:n], pass.results[:n]
	pass.complete = s.endPoll.Swap(false) || pass.complete
	return pass
}

// respond notes what the client is about to receive, and returns it. results is parallel to s.active. Partitions that
// got records move to the end of the list, so that a few busy partitions cannot fill every response.
//
// A consumer gets no result that only repeats offsets. As in Kafka, its partition with an error stays in the session,
// because it does not send an unchanged position again. A follower sends the position again after an error, so there
// the partition leaves the session.
func (s *Session) respond(results []FetchResult) []FetchResult {
	var served []*sessionEntry
	waiting, listed := s.active[:0], results[:0]
	for i, e := range s.active {
		res := &results[i]
		if s.isFollower() || res.Size() > 0 || res.refuses() || e.moved(res) {
			listed = append(listed, *res)
		}
		e.sentHigh, e.sentStable, e.sentStart = res.HighWatermark, res.LastStableOffset, res.LogStartOffset
		if res.Err != nil {
			if e.sentHigh = unsent; s.isFollower() {
				s.Forget(res.ID)
			}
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
	return listed
}

func (s *Session) activate(e *sessionEntry) {
	if !e.active {
		e.active = true
		s.active = append(s.active, e)
	}
}

// refreshActive activates the notified entries and drops the removed ones. It runs before each pass. A change during
// the pass notifies the entry again, so no change is missed.
func (s *Session) refreshActive() {
	s.mu.Lock()
	for _, e := range s.notified {
		e.notified = false
		s.activate(e)
	}
	s.notified = s.notified[:0]
	s.mu.Unlock()
	s.active = slices.DeleteFunc(s.active, func(e *sessionEntry) bool { return e.removed })
}

// moved reports whether res has other offsets than the last response. A follower reports its own log start offset, and
// is not caught up while that is too low.
func (e *sessionEntry) moved(res *FetchResult) bool {
	return res.HighWatermark != e.sentHigh || res.LastStableOffset != e.sentStable ||
		!e.session.isFollower() && res.LogStartOffset != e.sentStart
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

// endPolls ends the long polls of a follower that has new partitions to fetch.
func (fs *fetchServer) endPolls(follower int32) {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	for _, s := range fs.sessions[follower] {
		s.endPoll.Store(true)
		s.waiter.signal()
	}
}

// recordIdleFetches records the latest fetch of each session that has the partition. A fetch does not visit an inactive
// partition, so this must run before the leader uses the time of a fetch, appends, or loses a session. Otherwise the
// first record after an idle hour would make a follower appear to be an hour behind. mu must be held.
func (p *Partition) recordIdleFetches() {
	if p.leader == nil {
		return
	}
	for _, e := range p.waiters.followers {
		if at := e.session.lastFetch.Load(); at != nil {
			p.leader.recordIdleFetch(e.session.replicaID, *at)
		}
	}
}
