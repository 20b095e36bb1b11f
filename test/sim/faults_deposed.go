package main

import (
	"math/rand/v2"
	"time"
)

// whileDeposed freezes the active controller until another one is elected and has changed topics. It then queues
// requests at the frozen node. That node reads them before it learns of the election, and must not refuse them based on
// its stale image.
func (s *Sim) whileDeposed(rnd *rand.Rand, _ time.Duration) bool {
	n := s.raft.leader
	if n == nil || !n.up || n.frozen || !n.open() || n.core.Status().InFlight > 0 {
		return false
	}
	lasts := s.opt.Session*2/3 + time.Duration(rnd.Int64N(int64(s.opt.Session/8)))
	s.freezeNode(n, lasts)
	deposed := func(do func(l *node)) func() {
		return func() {
			if l := s.raft.leader; !s.healed && n.frozen && l != nil && l != n && l.open() {
				do(l)
			}
		}
	}
	for part := range 3 { // try three times, because the election may not have finished yet
		s.later(lasts-time.Duration(150*(part+1))*time.Millisecond, deposed(func(l *node) { s.makeStale(n, l) }))
	}
	s.later(lasts-20*time.Millisecond, deposed(func(*node) { s.sendStaleRequests(n) }))
	return true
}

// makeStale makes the image of n stale. The new controller creates a topic that n lacks, or deletes one that n has.
func (s *Sim) makeStale(n, by *node) {
	h := s.names[s.rnd.IntN(len(s.names))]
	if _, knows := n.img.TopicByName(h.name); knows {
		s.visit(by, h, remove)
	} else {
		s.visit(by, h, create)
	}
}

// sendStaleRequests sends n the requests that are valid now, but invalid in its stale image.
func (s *Sim) sendStaleRequests(n *node) {
	s.tracef("fault: many requests are queued at the port of %s", n.name)
	for _, h := range s.names {
		_, knows := n.img.TopicByName(h.name)
		_, there := s.check.topics[h.name]
		switch {
		case knows && !there:
			s.visit(n, h, create)
		case !knows && there:
			s.visit(n, h, remove)
		}
	}
}

// visit sends one request to n, without retries.
func (s *Sim) visit(n *node, h *history, v verb) {
	if h.made < opsPerName {
		s.visitor.ctrl = n
		s.visitor.begin(h, v, 1, func() {})
	}
}
