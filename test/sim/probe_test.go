package main

import (
	"testing"
	"time"
)

// calm returns a started cluster of five brokers without random faults.
func calm(t *testing.T) *Sim {
	t.Helper()
	o := DefaultOptions(5)
	o.Brokers, o.FaultMean, o.Lossy = 5, 0, 0
	s := New(o)
	s.runFor(10 * time.Second)
	if v := s.violation; v != nil {
		report(t, s, v)
	}
	return s
}

func (s *Sim) fenced(b *broker) bool {
	reg, ok := s.check.head.Broker(b.id)
	return ok && reg.Fenced
}

// A refused connection fences the broker before its session expires.
func TestAKilledBrokerIsFencedByItsPort(t *testing.T) {
	s := calm(t)
	b := s.brokers[0]
	b.die(false)
	s.runFor(300 * time.Millisecond)
	if !s.fenced(b) || s.stats.fencings["probe_refused"] != 1 {
		t.Fatalf("fenced %v, by %v", s.fenced(b), s.stats.fencings)
	}
}

// A host without power does not refuse connections, so only the session timeout detects it.
func TestABrokerWithoutPowerIsFencedByItsSession(t *testing.T) {
	s := calm(t)
	b := s.brokers[0]
	b.die(true)
	s.runFor(s.opt.Session * 3 / 4)
	if s.fenced(b) {
		t.Fatal("the broker was fenced before its session expired")
	}
	s.runFor(s.opt.Session)
	if !s.fenced(b) || s.stats.fencings["session_expired"] != 1 {
		t.Fatalf("fenced %v, by %v", s.fenced(b), s.stats.fencings)
	}
}

// If three of five brokers disconnect at once, the cause may be the controller's own network.
func TestAHerdIsLeftToItsSessions(t *testing.T) {
	s := calm(t)
	for _, b := range s.brokers[:3] {
		b.die(false)
	}
	s.runFor(s.opt.Session * 3 / 4)
	for _, b := range s.brokers[:3] {
		if s.fenced(b) {
			t.Fatalf("%s was fenced by a probe", b.name)
		}
	}
	s.runFor(s.opt.Session)
	if got := s.stats.fencings["session_expired"]; got != 3 {
		t.Fatalf("fenced by %v", s.stats.fencings)
	}
}
