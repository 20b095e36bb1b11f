package state

import (
	"encoding/hex"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

const (
	// memberIDRequiredVersion is the first JoinGroup version in which a new client first gets a member id and then
	// joins again with it (KIP-394).
	memberIDRequiredVersion = 4
	// skipAssignmentVersion is the first JoinGroup version with the SkipAssignment flag (KIP-814).
	skipAssignmentVersion = 9
	// joinRecheckMin is the minimum extension of a rebalance that no member has joined. Without it, a rebalance timeout
	// of 0 would cause a busy loop.
	joinRecheckMin = time.Second
)

// join handles JoinGroup (Kafka's GroupMetadataManager.classicGroupJoin). It responds when the join phase is over.
func (s *Groups) join(c *machine.Call, req *kmsg.JoinGroupRequest) {
	g := s.groups[req.Group]
	refusal := s.checkJoin(g, req)
	if refusal == nil {
		refusal = s.checkJoinBudget(g, c, req)
	}
	if refusal != nil {
		s.refuse(c, refusal)
		return
	}
	if g == nil {
		g = s.group(req.Group)
	}
	switch _, expected := g.pending[req.MemberID]; {
	case req.MemberID == "" && req.InstanceID != nil:
		s.joinStatic(g, c, req)
	case req.MemberID == "" && req.Version >= memberIDRequiredVersion:
		s.requireID(g, c, req)
	case req.MemberID == "":
		s.admit(g, c, req, s.memberID(c.ClientID))
	case expected:
		delete(g.pending, req.MemberID)
		s.admit(g, c, req, req.MemberID)
	default:
		s.rejoin(g, c, req)
	}
	s.completeIfAllJoined(g)
}

// checkJoinFields validates a JoinGroup against the limits, for either type of group.
func (s *Groups) checkJoinFields(req *kmsg.JoinGroupRequest) *kerr.Error {
	session := millis(req.SessionTimeoutMillis)
	switch {
	case session < s.limits.SessionMin || session > s.limits.SessionMax:
		return kerr.InvalidSessionTimeout
	case req.InstanceID != nil && (*req.InstanceID == "" || len(*req.InstanceID) > instanceBytesMax):
		return kerr.InvalidRequest
	case len(req.ProtocolType) > nameBytesMax || len(req.Protocols) > protocolsMax,
		slices.ContainsFunc(req.Protocols, func(p kmsg.JoinGroupRequestProtocol) bool { return len(p.Name) > nameBytesMax }):
		return kerr.InconsistentGroupProtocol
	case protocolBytes(req.Protocols) > protocolBytesMax:
		return kerr.MessageTooLarge
	}
	return nil
}

// checkJoin validates a JoinGroup against the limits and the group's protocols. g is nil if the group does not exist.
func (s *Groups) checkJoin(g *group, req *kmsg.JoinGroupRequest) *kerr.Error {
	switch refusal := s.checkJoinFields(req); {
	case refusal != nil:
		return refusal
	case g == nil && req.MemberID != "":
		return kerr.UnknownMemberID
	case g == nil:
		g = newGroup(req.Group, s.now)
	}
	if !s.hasCapacity(g, req.MemberID) {
		return kerr.GroupMaxSizeReached
	}
	if !g.supportsProtocols(req.ProtocolType, req.Protocols) {
		return kerr.InconsistentGroupProtocol
	}
	return nil
}

// hasCapacity reports whether group.max.size allows this member. During a rebalance only members that have rejoined
// count, because the others may be dead.
func (s *Groups) hasCapacity(g *group, id string) bool {
	m, known := g.members[id]
	if _, expected := g.pending[id]; !known && !expected && len(g.pending) >= s.limits.MembersMax {
		return false
	}
	switch g.phase {
	case preparingRebalance:
		joined := 0
		for _, other := range g.members {
			if other.joining != nil {
				joined++
			}
		}
		return known && m.joining != nil || joined < s.limits.MembersMax
	case completingRebalance, stable:
		return known || len(g.members) < s.limits.MembersMax
	case empty, dead:
	}
	return true
}

// requireID issues a member id, with which the client must join again. This keeps a client that times out and retries
// from adding a new member each time (KIP-394).
func (s *Groups) requireID(g *group, c *machine.Call, req *kmsg.JoinGroupRequest) {
	id := s.memberID(c.ClientID)
	expiry := s.now.Add(millis(req.SessionTimeoutMillis))
	g.pending[id] = pendingMember{host: c.Host, expiry: expiry}
	s.arm(g, expiry)
	resp := Refuse(req, kerr.MemberIDRequired).(*kmsg.JoinGroupResponse)
	resp.MemberID = id
	s.reply(c, resp)
}

// admit adds the caller as a new member and starts a rebalance.
func (s *Groups) admit(g *group, c *machine.Call, req *kmsg.JoinGroupRequest, id string) {
	m := &member{id: id, clientID: c.ClientID, host: c.Host, fresh: true}
	if req.InstanceID != nil {
		m.instance = *req.InstanceID
	}
	if len(g.members) == 0 {
		g.protocolType = req.ProtocolType
	}
	g.add(m)
	s.parkJoin(m, c, req)
	m.deadline = s.now.Add(newMemberTimeout)
	s.arm(g, m.deadline)
	if g.phase == preparingRebalance && g.initial {
		g.newcomer = true
	}
	s.rebalance(g)
}

// rejoin handles a JoinGroup with an existing member id.
func (s *Groups) rejoin(g *group, c *machine.Call, req *kmsg.JoinGroupRequest) {
	m, refusal := g.find(req.MemberID, req.InstanceID)
	if refusal != nil {
		s.refuse(c, refusal)
		return
	}
	// A member with unchanged metadata probably missed the response, so repeat it. The exception is the leader of a
	// stable group: it rejoins to force a rebalance, for example after a topic got more partitions.
	if m.hasProtocols(req.Protocols) && (g.phase == completingRebalance || g.phase == stable && m.id != g.leader) {
		s.reply(c, g.joinResponse(m, req))
		return
	}
	s.parkJoin(m, c, req)
	s.rebalance(g)
}

// parkJoin keeps a member's JoinGroup until the rebalance ends.
func (s *Groups) parkJoin(m *member, c *machine.Call, req *kmsg.JoinGroupRequest) {
	s.failParked(m, kerr.RebalanceInProgress)
	m.joining = c
	m.clientID, m.host = c.ClientID, c.Host
	m.session = millis(req.SessionTimeoutMillis)
	m.rebalanceTimeout = m.session
	if req.RebalanceTimeoutMillis >= 0 {
		m.rebalanceTimeout = millis(req.RebalanceTimeoutMillis)
	}
	m.protocols = protocolsOf(req)
	req.Protocols, req.Reason, req.UnknownTags = nil, nil, kmsg.Tags{} // see machine.Call.Request
}

// failParked fails a member's parked requests, for example because a newer request replaces them.
func (s *Groups) failParked(m *member, refusal *kerr.Error) {
	for _, parked := range []**machine.Call{&m.joining, &m.syncing} {
		if *parked != nil {
			s.refuse(*parked, refusal)
			*parked = nil
		}
	}
}

// protocolsOf returns the request's protocols without duplicates. It copies the metadata, which points into the request
// frame.
func protocolsOf(req *kmsg.JoinGroupRequest) []kmsg.JoinGroupRequestProtocol {
	list := make([]kmsg.JoinGroupRequestProtocol, 0, len(req.Protocols))
	for _, p := range req.Protocols {
		if !slices.ContainsFunc(list, func(q kmsg.JoinGroupRequestProtocol) bool { return q.Name == p.Name }) {
			list = append(list, kmsg.JoinGroupRequestProtocol{Name: p.Name, Metadata: slices.Clone(p.Metadata)})
		}
	}
	return list
}

// joinResponse returns a successful JoinGroup response. Only the leader gets the member list, to compute the
// assignment.
func (g *group) joinResponse(m *member, req *kmsg.JoinGroupRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.JoinGroupResponse)
	resp.Generation, resp.LeaderID, resp.MemberID = g.generation, g.leader, m.id
	resp.ProtocolType, resp.Protocol = kmsg.StringPtr(g.protocolType), kmsg.StringPtr(g.protocol)
	resp.Members = []kmsg.JoinGroupResponseMember{}
	if m.id == g.leader && g.phase != stable {
		resp.Members = g.roster()
	}
	return resp
}

// roster lists the members for the leader.
func (g *group) roster() []kmsg.JoinGroupResponseMember {
	list := make([]kmsg.JoinGroupResponseMember, 0, len(g.members))
	for _, m := range g.inOrder() {
		entry := kmsg.NewJoinGroupResponseMember()
		entry.MemberID, entry.InstanceID = m.id, nullable(m.instance)
		entry.ProtocolMetadata = m.metadataFor(g.protocol)
		list = append(list, entry)
	}
	return list
}

// memberID generates an id of the form prefix-UUID, as Kafka does.
func (s *Groups) memberID(prefix string) string {
	var id [16]byte
	for i := range id {
		id[i] = byte(s.random.Uint32())
	}
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80 // UUID version 4
	text := hex.EncodeToString(id[:])
	uuid := text[:8] + "-" + text[8:12] + "-" + text[12:16] + "-" + text[16:20] + "-" + text[20:]
	return prefix[:min(len(prefix), nameBytesMax-len(uuid)-1)] + "-" + uuid
}

func millis(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }

// nullable converts an empty string to null.
func nullable(text string) *string {
	if text == "" {
		return nil
	}
	return &text
}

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
