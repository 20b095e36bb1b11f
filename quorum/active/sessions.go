package active

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// Sessions records the arrival times of broker heartbeats outside the Core. If heartbeats queued behind requests, a
// slow decision could expire the sessions of healthy brokers. The lock is held only for map operations.
type Sessions struct {
	now func() time.Time
	// wake triggers a step of the loop.
	wake func()

	// mu guards news and closings.
	mu sync.Mutex
	// news holds each broker's latest heartbeat since the last drain. It is bounded, because callers pass only
	// registered brokers.
	news map[int32]Contact
	// closings holds each broker's latest disconnect since the last drain.
	closings map[int32]Disconnect
}

func newSessions(now func() time.Time, wake func()) *Sessions {
	return &Sessions{now: now, wake: wake, news: map[int32]Contact{}, closings: map[int32]Disconnect{}}
}

// Touch records a heartbeat of a registered broker and returns the recorded time.
//
// It does not wake the loop. Every step drains the heartbeats first, so the next check for expired sessions sees
// them. Closed does wake it, because a probe should not wait for the next tick.
func (s *Sessions) Touch(id int32, brokerEpoch, metadataOffset int64, timeout time.Duration) time.Time {
	at := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.news[id]; !ok || old.BrokerEpoch <= brokerEpoch {
		// Only the first heartbeat after a failover has the timeout of the previous controller, so it must not be lost.
		s.news[id] = Contact{BrokerID: id, BrokerEpoch: brokerEpoch, MetadataOffset: metadataOffset, At: at, Timeout: max(timeout, old.Timeout)}
	}
	return at
}

// Closed records that a registered broker has closed its last session without a final ("goodbye") heartbeat.
func (s *Sessions) Closed(id int32, brokerEpoch int64) {
	at := s.now()
	s.mu.Lock()
	s.closings[id] = Disconnect{BrokerID: id, BrokerEpoch: brokerEpoch, At: at}
	s.mu.Unlock()
	s.wake()
}

// drain removes and returns the heartbeats, sorted by broker id, and the disconnects, sorted by time.
func (s *Sessions) drain() ([]Contact, []Disconnect) {
	s.mu.Lock()
	news, closed := s.news, s.closings
	s.news, s.closings = make(map[int32]Contact, len(news)), map[int32]Disconnect{}
	s.mu.Unlock()
	contacts := make([]Contact, 0, len(news))
	for _, c := range news {
		contacts = append(contacts, c)
	}
	slices.SortFunc(contacts, func(a, b Contact) int { return cmp.Compare(a.BrokerID, b.BrokerID) })
	closings := slices.SortedFunc(maps.Values(closed), func(a, b Disconnect) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.BrokerID, b.BrokerID))
	})
	return contacts, closings
}
