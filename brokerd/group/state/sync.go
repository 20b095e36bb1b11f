package state

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// sync handles SyncGroup. The leader's request carries the assignments of all members. Each member gets its own once
// they are committed to the log.
func (s *Groups) sync(c *machine.Call, req *kmsg.SyncGroupRequest) {
	g, m, refusal := s.member(req.Group, req.MemberID, req.InstanceID, req.Generation)
	switch {
	case refusal != nil:
	case req.ProtocolType != nil && *req.ProtocolType != g.protocolType,
		req.Protocol != nil && *req.Protocol != g.protocol:
		refusal = kerr.InconsistentGroupProtocol
	case g.phase == preparingRebalance:
		refusal = kerr.RebalanceInProgress
	}
	if refusal != nil {
		s.refuse(c, refusal)
		return
	}
	s.markSynced(g, m)
	if g.phase == stable {
		s.touch(g, m)
		s.reply(c, g.syncResponse(m, req))
		return
	}
	s.failParked(m, kerr.RebalanceInProgress)
	m.syncing = c
	if m.id == g.leader {
		s.assign(g, req.GroupAssignment)
	}
	req.GroupAssignment, req.UnknownTags = nil, kmsg.Tags{} // see machine.Call.Request
}

// markSynced records that a member has sent SyncGroup, and clears the deadline when all have.
func (s *Groups) markSynced(g *group, m *member) {
	m.unsynced = false
	for _, other := range g.members {
		if other.unsynced {
			return
		}
	}
	g.syncBy = time.Time{}
}

// assign writes the leader's assignments and then sends them to the waiting members. A member that the leader omitted
// gets an empty assignment.
func (s *Groups) assign(g *group, list []kmsg.SyncGroupRequestGroupAssignment) {
	assignments := make(map[string][]byte, len(g.members))
	for _, a := range list {
		if _, ok := g.members[a.MemberID]; ok {
			assignments[a.MemberID] = slices.Clone(a.MemberAssignment)
		}
	}
	if !s.allowsAssignments(g, assignments) {
		s.refuseSyncs(g, kerr.CoordinatorNotAvailable)
		s.rebalance(g)
		return
	}
	generation := g.generation
	s.write(g, []machine.Record{g.record(s.now, assignments)}, func(refusal *kerr.Error) {
		if g.phase != completingRebalance || g.generation != generation {
			return // a rebalance has started and failed the waiting requests
		}
		if refusal != nil {
			s.refuseSyncs(g, writeError(refusal))
			s.rebalance(g)
			return
		}
		g.enter(stable, s.now)
		for _, m := range g.inOrder() {
			m.assignment = assignments[m.id]
			if waiting := m.syncing; waiting != nil {
				m.syncing = nil
				s.touch(g, m)
				s.reply(waiting, g.syncResponse(m, waiting.Request.(*kmsg.SyncGroupRequest)))
			}
		}
		s.account(g)
	})
}

// refuseSyncs fails all parked SyncGroup requests. It restarts those members' sessions, because they could not send
// heartbeats while waiting.
func (s *Groups) refuseSyncs(g *group, refusal *kerr.Error) {
	for _, m := range g.inOrder() {
		if m.syncing != nil {
			s.refuse(m.syncing, refusal)
			m.syncing = nil
			s.touch(g, m)
		}
	}
}

func (g *group) syncResponse(m *member, req *kmsg.SyncGroupRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.SyncGroupResponse)
	resp.ProtocolType, resp.Protocol = kmsg.StringPtr(g.protocolType), kmsg.StringPtr(g.protocol)
	resp.MemberAssignment = m.assignment
	if resp.MemberAssignment == nil {
		resp.MemberAssignment = []byte{}
	}
	return resp
}

// writeError maps a failed write of the group record to the error for its members (Kafka's
// appendGroupMetadataErrorToResponseError).
func writeError(refusal *kerr.Error) *kerr.Error {
	if refusal == kerr.MessageTooLarge {
		return kerr.UnknownServerError
	}
	return refusal
}

// member looks up the sender of a request and checks its generation.
func (s *Groups) member(groupID, id string, instance *string, generation int32) (*group, *member, *kerr.Error) {
	g := s.groups[groupID]
	if g == nil {
		return nil, nil, kerr.UnknownMemberID
	}
	m, refusal := g.find(id, instance)
	if refusal == nil && generation != g.generation {
		refusal = kerr.IllegalGeneration
	}
	return g, m, refusal
}
