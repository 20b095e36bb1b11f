package replica

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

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
