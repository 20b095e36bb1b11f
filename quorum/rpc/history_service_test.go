package rpc

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Queries and backfill have separate limits, and a request over the limit fails immediately (I20).
func TestHistoryIsReadForFewAtATime(t *testing.T) {
	s := NewHistoryService(HistoryDeps{})
	for _, slots := range []chan struct{}{s.readers, s.senders} {
		var releases []func()
		for range cap(slots) {
			release, err := s.acquire(slots)
			if err != nil {
				t.Fatal(err)
			}
			releases = append(releases, release)
		}
		if _, err := s.acquire(slots); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("one more than %d: %v", cap(slots), err)
		}
		for _, release := range releases {
			release()
		}
		if _, err := s.acquire(slots); err != nil {
			t.Error(err)
		}
	}
}
