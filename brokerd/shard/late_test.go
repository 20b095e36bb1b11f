package shard

import "testing"

func TestSendersForgetOnlyIdleProducers(t *testing.T) {
	const limit, active, idle = 10, -1, -2
	s := NewSenders(limit * budgetPerSender)
	s.Late(active, 0, 2)
	s.Late(idle, 0, 2)
	for other := range int64(10 * limit) {
		if s.Late(other, 0, 1) {
			t.Fatalf("the first request of producer %d is late", other)
		}
		if other%(limit-1) == 0 && !s.Late(active, 0, 1) {
			t.Fatalf("the active producer is forgotten after %d others", other)
		}
	}
	if held := len(s.recent) + len(s.earlier); held > 2*limit || s.Late(idle, 0, 1) {
		t.Errorf("idle producers are kept: %d entries", held)
	}
}
