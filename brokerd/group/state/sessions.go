package state

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// heartbeat handles Heartbeat. Members learn of a rebalance from its error code. It never waits for the log.
func (s *Groups) heartbeat(c *machine.Call, req *kmsg.HeartbeatRequest) {
	g, m, refusal := s.member(req.Group, req.MemberID, req.InstanceID, req.Generation)
	if refusal == nil {
		s.touch(g, m)
		if g.phase == preparingRebalance {
			refusal = kerr.RebalanceInProgress
		}
	}
	if refusal != nil {
		s.refuse(c, refusal)
		return
	}
	s.reply(c, req.ResponseKind())
}

// touch restarts a member's session timeout.
func (s *Groups) touch(g *group, m *member) {
	m.deadline = s.now.Add(m.session)
	s.arm(g, m.deadline)
}

// nextDeadline returns the earliest timeout in the group.
func (g *group) nextDeadline() (at time.Time, ok bool) {
	if g.consumer != nil {
		at = g.consumer.Next()
		return at, !at.IsZero()
	}
	consider := func(t time.Time) {
		if !t.IsZero() && (!ok || t.Before(at)) {
			at, ok = t, true
		}
	}
	for _, m := range g.members {
		if !m.isParked() {
			consider(m.deadline)
		}
	}
	for _, p := range g.pending {
		consider(p.expiry)
	}
	if g.phase == preparingRebalance {
		consider(g.joinBy)
		consider(g.reportAt)
	}
	consider(g.syncBy)
	return at, ok
}

// handleTimeouts processes the deadlines of a group that have passed.
func (s *Groups) handleTimeouts(g *group) {
	for id, p := range g.pending {
		if !s.now.Before(p.expiry) {
			delete(g.pending, id)
		}
	}
	for _, m := range g.inOrder() {
		if g.members[m.id] == m && !m.isParked() && !s.now.Before(m.deadline) {
			s.expel(g, m)
		}
	}
	if !g.syncBy.IsZero() && !s.now.Before(g.syncBy) {
		g.syncBy = time.Time{}
		for _, m := range g.inOrder() {
			if g.members[m.id] == m && m.unsynced {
				s.expel(g, m)
			}
		}
	}
	if g.phase == preparingRebalance && !s.now.Before(g.joinBy) {
		s.joinTimedOut(g)
	}
	s.completeIfAllJoined(g)
	if g.phase == preparingRebalance && !g.reportAt.IsZero() && !s.now.Before(g.reportAt) {
		s.reportWait(g)
	}
}
