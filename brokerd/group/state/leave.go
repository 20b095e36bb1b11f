package state

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// leaveManyVersion is the first version of LeaveGroup that names several members (KIP-345).
const leaveManyVersion = 3

// leave handles LeaveGroup. An administrator may name a static member by its instance id alone.
func (s *Groups) leave(c *machine.Call, req *kmsg.LeaveGroupRequest) {
	resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
	if req.Version < leaveManyVersion {
		if refusal := s.leaveOne(req.Group, req.MemberID, nil); refusal != nil {
			resp.ErrorCode = refusal.Code
		}
		s.reply(c, resp)
		return
	}
	resp.Members = make([]kmsg.LeaveGroupResponseMember, 0, len(req.Members))
	for _, m := range req.Members {
		out := kmsg.NewLeaveGroupResponseMember()
		out.MemberID, out.InstanceID = m.MemberID, m.InstanceID
		if refusal := s.leaveOne(req.Group, m.MemberID, m.InstanceID); refusal != nil {
			out.ErrorCode = refusal.Code
		}
		resp.Members = append(resp.Members, out)
	}
	s.reply(c, resp)
}

func (s *Groups) leaveOne(groupID, id string, instance *string) *kerr.Error {
	g := s.groups[groupID]
	if g == nil {
		return kerr.UnknownMemberID
	}
	if _, expected := g.pending[id]; expected {
		delete(g.pending, id)
		s.completeIfAllJoined(g)
		s.dropIfUnused(g)
		return nil
	}
	if id == "" && instance != nil {
		id = g.static[*instance]
	}
	m, refusal := g.find(id, instance)
	if refusal != nil {
		return refusal
	}
	s.expel(g, m)
	return nil
}

// Abandon handles a JoinGroup whose connection closed before the response. A new member is removed at once: it cannot
// send heartbeats, so it would hold memory and partitions until its session expired. An established member stays,
// because it may reconnect. A call that waits for a decision of a KIP-848 group is dropped.
func (s *Groups) Abandon(now time.Time, c *machine.Call) machine.Effects {
	s.now = now
	s.forgetWaiting(c)
	req, ok := c.Request.(*kmsg.JoinGroupRequest)
	if !ok || s.groups[req.Group] == nil {
		return machine.Effects{}
	}
	g := s.groups[req.Group]
	for _, m := range g.members {
		if m.joining == c && m.fresh {
			s.expel(g, m)
			s.account(g)
			break
		}
	}
	return s.effects()
}

// expel removes a member and starts a rebalance.
func (s *Groups) expel(g *group, m *member) {
	s.failParked(m, kerr.UnknownMemberID)
	g.remove(m)
	s.rebalance(g)
	s.completeIfAllJoined(g)
}
