package state

import (
	"time"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// Next returns when [Transactions.Tick] must be called next, or the zero time.
func (s *Transactions) Next() time.Time {
	next := s.timers.Next()
	if at, ok := s.nextExpiry(); ok && (next.IsZero() || at.Before(next)) {
		return at
	}
	return next
}

// Tick handles transaction timeouts, calls that have waited too long, retries and expired ids.
func (s *Transactions) Tick(now time.Time) machine.Effects {
	s.now = now
	for a, ok := s.timers.Due(now); ok; a, ok = s.timers.Due(now) {
		s.advance(a.owner)
	}
	for at, ok := s.nextExpiry(); ok && !now.Before(at); at, ok = s.nextExpiry() {
		e := s.byAge.oldest
		s.byAge.remove(e) // its next record adds it again
		if !e.phase.open() {
			e.activate()
			e.expired = true
			s.expiring++
			s.advance(e)
		}
	}
	return s.effects()
}

func (s *Transactions) nextExpiry() (time.Time, bool) {
	if s.byAge.oldest == nil || s.expiring >= expiringMax {
		return time.Time{}, false
	}
	return time.UnixMilli(s.byAge.oldest.updatedMs).Add(s.cfg.Limits.IDExpiration), true
}

// maintenanceTime returns when an active id needs [Transactions.maintain].
func (s *Transactions) maintenanceTime(e *entry) (at time.Time, ok bool) {
	switch {
	case e.busy:
		return at, false
	case e.phase == ongoing:
		at = time.UnixMilli(e.startMs + int64(e.timeoutMs))
	case e.marked():
		at = e.markedAt.Add(completeDelay)
	case e.phase.prepared(), e.expired:
		at = s.now
	default:
		return at, false
	}
	if at.Before(e.pausedUntil) {
		return e.pausedUntil, true
	}
	return at, true
}

// addsTooLate reports whether the oldest waiting call is an addition to a transaction that has timed out. The abort
// goes first, because a client could otherwise keep the id busy with additions, and its transaction open.
func (s *Transactions) addsTooLate(e *entry) bool {
	at, ok := s.maintenanceTime(e)
	return ok && e.phase == ongoing && e.waiting[0].adds && !s.now.Before(at)
}

// maintain starts the next write or job that has no client.
func (s *Transactions) maintain(e *entry) {
	switch st := e.status(); {
	case e.phase == ongoing:
		// The timeout raises the epoch only once, so that the producer can continue (KAFKA-19367).
		if s.raise(e, &st, st.current()) {
			st.timedOut = true
			s.write(e, st.decided(prepareAbort))
		}
	case e.marked():
		s.write(e, st)
	case e.phase.prepared():
		s.sendMarkers(e)
	default:
		s.write(e, noRecord)
	}
}

// schedule sets the timer of an active id. The timer may fire early.
func (s *Transactions) schedule(e *entry) {
	if at, ok := s.maintenanceTime(e); ok {
		s.timers.Arm(e.activity, at)
	}
	if len(e.waiting) > 0 {
		s.timers.Arm(e.activity, e.waiting[0].deadline)
	}
}
