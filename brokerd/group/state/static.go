package state

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// joinStatic handles the JoinGroup of a client that has an instance id and no member id: it starts, or starts again (KIP-345). In the latter
// case it takes the place of its predecessor, under a new member id, and the group goes on as it is.
func (s *Groups) joinStatic(g *group, c *Call, req *kmsg.JoinGroupRequest) {
	id := s.memberID(*req.InstanceID)
	old, known := g.members[g.static[*req.InstanceID]]
	if !known {
		s.admit(g, c, req, id)
		return
	}
	leader := g.leader
	s.failParked(old, kerr.FencedInstanceID)
	m := s.replace(g, old, id)
	s.parkJoin(m, c, req)
	s.touch(g, m)
	if g.phase != stable || g.selectProtocol() != g.protocol {
		// Those who are sharing out just now may have named the old id to the leader.
		s.rebalance(g)
		return
	}
	s.keepAssignment(g, m, leader)
}

// replace gives the place of a static member to its next process.
func (s *Groups) replace(g *group, old *member, id string) *member {
	m := *old
	m.id = id
	delete(g.members, old.id)
	g.members[id], g.static[m.instance] = &m, id
	if g.leader == old.id {
		g.leader = id
	}
	return &m
}

// keepAssignment lets a restarted member have the assignment of its predecessor, once the log knows its new id.
//
// A leader that restarts must not assign: the group is stable and would not listen. From version 9 on it is told to skip the
// assignment (KIP-814); before that it is given the old leader's id, which it cannot take for its own (KAFKA-7728).
func (s *Groups) keepAssignment(g *group, m *member, leader string) {
	generation := g.generation
	s.write(g, []Record{g.record(s.now, nil)}, func(refusal *kerr.Error) {
		c := m.joining
		if c == nil || g.phase != stable || g.generation != generation {
			return // a rebalance began meanwhile, and answers
		}
		m.joining = nil
		s.touch(g, m)
		if refusal != nil {
			s.refuse(c, writeError(refusal))
			return
		}
		req := c.Request.(*kmsg.JoinGroupRequest)
		resp := g.joinResponse(m, req).(*kmsg.JoinGroupResponse)
		switch {
		case req.Version < skipAssignmentVersion:
			resp.LeaderID = leader
		case m.id == g.leader:
			resp.SkipAssignment, resp.Members = true, g.roster()
		}
		s.reply(c, resp)
	})
}
