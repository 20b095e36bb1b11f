package rpc

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// TestHistoryIsReadForFewAtATime (I20): operators and nodes have places of their own, and who finds none is told so at once.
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
