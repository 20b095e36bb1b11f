package state

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// joinStatic handles a JoinGroup with an instance id but no member id (KIP-345). A known instance has restarted: it
// replaces its old member under a new id, without a rebalance if possible.
func (s *Groups) joinStatic(g *group, c *machine.Call, req *kmsg.JoinGroupRequest) {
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
		// Either the protocol changes, or a running rebalance may already have sent the old member id to the leader.
		s.rebalance(g)
		return
	}
	s.keepAssignment(g, m, leader)
}

// replace gives a static member a new member id.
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

// keepAssignment writes the new id of a restarted static member and then completes its JoinGroup. The member keeps its
// assignment.
//
// A restarted leader must not compute a new assignment, because a stable group would ignore it. From version 9 the
// response sets SkipAssignment (KIP-814). Older clients get the previous leader id, so they act as followers.
func (s *Groups) keepAssignment(g *group, m *member, leader string) {
	generation := g.generation
	s.write(g, []machine.Record{g.record(s.now, nil)}, func(refusal *kerr.Error) {
		c := m.joining
		if c == nil || g.phase != stable || g.generation != generation {
			return // a rebalance has started and will respond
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
