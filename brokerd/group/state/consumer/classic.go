package consumer

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/assignor"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

const (
	// ProtocolType is the protocol type of consumers. Kafka Connect, for example, uses another.
	ProtocolType = "consumer"
	// memberIDRequiredVersion is the first JoinGroup version in which a new client first gets a member id (KIP-394).
	memberIDRequiredVersion = 4
	// leaveManyVersion is the first version of LeaveGroup that names several members (KIP-345).
	leaveManyVersion = 3
	// assignmentVersionMax is the newest version of the assignment in a SyncGroup response.
	assignmentVersionMax = 3
)

// joinClassic treats a JoinGroup as a heartbeat. The response has the member epoch as its generation. It has no leader,
// so no member runs its own assignor. The caller has validated the timeouts and sizes, and removed duplicate protocols.
func (d *Draft) joinClassic(c *machine.Call, req *kmsg.JoinGroupRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.JoinGroupResponse)
	id := req.MemberID
	if id == "" {
		id = d.env.NewMemberID(cmp.Or(text(req.InstanceID), c.ClientID))
	}
	old := d.g.predecessor(id, text(req.InstanceID))
	p, subscription, wellFormed := classicProfile(req.Protocols, 0)
	p.instance, p.clientID, p.host = text(req.InstanceID), c.ClientID, c.Host
	p.session, p.rebalanceTimeout = millis(req.SessionTimeoutMillis), millis(req.RebalanceTimeoutMillis)
	if req.RebalanceTimeoutMillis < 0 {
		p.rebalanceTimeout = p.session
	}
	if p.equal(old.profile) {
		p = old.profile
	}
	var refusal *Refusal
	switch {
	case d.env.NoUpgrade && d.env.NoDowngrade, !d.g.supports(req):
		refusal = &Refusal{Err: kerr.InconsistentGroupProtocol}
	case req.MemberID == "" && req.InstanceID == nil && req.Version >= memberIDRequiredVersion:
		refusal, resp.MemberID = &Refusal{Err: kerr.MemberIDRequired}, id // any id may join, so this one is not stored
	case len(id) > nameBytesMax:
		refusal = &Refusal{Err: kerr.UnknownMemberID}
	case req.MemberID != "" && req.InstanceID != nil:
		_, refusal = d.g.find(id, req.InstanceID)
	}
	if refusal == nil && !wellFormed {
		refusal = &Refusal{Err: kerr.InconsistentGroupProtocol}
	}
	if refusal = cmp.Or(refusal, d.admits(old, id, p)); refusal != nil {
		resp.ErrorCode = refusal.Err.Code
		return resp
	}
	owned := ownedList{}
	for _, t := range subscription.OwnedPartitions {
		owned = append(owned, partitionsNamed(d.env.Image, t.Topic, t.Partitions)...)
	}
	m := d.advance(old, id, p, owned)
	d.g.renew(id, d.env.Now.Add(p.session))
	d.joined = append(d.joined, id)
	resp.MemberID, resp.Generation = id, m.epoch
	resp.ProtocolType, resp.Protocol = kmsg.StringPtr(ProtocolType), &p.protocols[0].Name
	if old.id != "" && !old.isClassic() {
		d.maybeDowngrade()
	}
	return resp
}

// classicProfile returns a profile with these protocols, and with the subscription in the protocol at index chosen. It
// returns false if that is malformed.
func classicProfile(protocols []kmsg.JoinGroupRequestProtocol, chosen int) (*profile, kmsg.ConsumerMemberMetadata, bool) {
	var subscription kmsg.ConsumerMemberMetadata
	if chosen < 0 || chosen >= len(protocols) ||
		subscription.ReadFrom(protocols[chosen].Metadata) != nil || subscription.Version < 0 {
		return &profile{}, subscription, false
	}
	p := &profile{rack: text(subscription.Rack), protocols: protocols}
	p.subscribe(subscription.Topics, "")
	return p, subscription, true
}

// partitionsNamed returns those of a topic's partitions that exist.
func partitionsNamed(img *fsm.Image, topic string, numbers []int32) []assignor.Partition {
	t, exists := img.TopicByName(topic)
	var partitions []assignor.Partition
	for _, number := range numbers {
		if exists && number >= 0 && number < t.NumPartitions() {
			partitions = append(partitions, assignor.Partition{Topic: t.ID(), Number: number})
		}
	}
	return partitions
}

// supports reports whether a joining client has a protocol in common with all classic members. They need one when the
// group is converted back.
func (g *Group) supports(req *kmsg.JoinGroupRequest) bool {
	return req.ProtocolType == ProtocolType && slices.ContainsFunc(req.Protocols, g.isCommon)
}

func (g *Group) isCommon(p kmsg.JoinGroupRequestProtocol) bool {
	return int(g.protocols[p.Name]) == g.classicMembers
}

// classicSender looks up the sender of a SyncGroup or Heartbeat, and renews its session.
func (d *Draft) classicSender(id string, instance *string, generation int32) (*member, *kerr.Error) {
	m, refusal := d.g.find(id, instance)
	switch {
	case refusal != nil:
		return nil, refusal.Err
	case !m.isClassic():
		return nil, kerr.UnknownMemberID
	case m.epoch != generation:
		return nil, kerr.IllegalGeneration
	}
	d.g.renew(id, d.env.Now.Add(m.session))
	return m, nil
}

// syncClassic returns the member's assignment.
func (d *Draft) syncClassic(req *kmsg.SyncGroupRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.SyncGroupResponse)
	m, refusal := d.classicSender(req.MemberID, req.InstanceID, req.Generation)
	switch {
	case refusal != nil:
	case req.ProtocolType != nil && *req.ProtocolType != ProtocolType,
		req.Protocol != nil && *req.Protocol != m.protocols[0].Name:
		refusal = kerr.InconsistentGroupProtocol
	case m.epoch < d.g.targetEpoch.number && len(m.revoking) == 0:
		refusal = d.askToRejoin(m)
	}
	if refusal != nil {
		resp.ErrorCode, resp.MemberAssignment = refusal.Code, []byte{}
		return resp
	}
	if s := d.g.sessions[m.id]; s != nil {
		s.stepEnd = time.Time{}
	}
	resp.ProtocolType, resp.Protocol = kmsg.StringPtr(ProtocolType), &m.protocols[0].Name
	resp.MemberAssignment = classicAssignment(d.env.Image, m, partitionsOf(m.assigned))
	return resp
}

// classicAssignment encodes partitions in the version of the member's subscription.
func classicAssignment(img *fsm.Image, m *member, partitions []assignor.Partition) []byte {
	var encoded kmsg.ConsumerMemberAssignment
	if metadata := m.protocols[0].Metadata; len(metadata) >= 2 {
		encoded.Version = int16(min(int(metadata[0])<<8|int(metadata[1]), assignmentVersionMax))
	}
	for _, t := range byTopic(partitions) {
		if topic, exists := img.Topic(t.id); exists {
			encoded.Topics = append(encoded.Topics,
				kmsg.ConsumerMemberAssignmentTopic{Topic: topic.Name(), Partitions: t.numbers})
		}
	}
	return encoded.AppendTo(nil)
}

// heartbeatClassic makes the member rejoin if reconciliation has a step for it.
func (d *Draft) heartbeatClassic(req *kmsg.HeartbeatRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.HeartbeatResponse)
	m, refusal := d.classicSender(req.MemberID, req.InstanceID, req.Generation)
	if refusal == nil {
		d.refresh(m.host, false)
		if m.epoch < d.g.targetEpoch.number || len(m.revoking) > 0 || m.incomplete && d.canComplete(m) {
			refusal = d.askToRejoin(m)
		}
	}
	if refusal != nil {
		resp.ErrorCode = refusal.Code
	}
	return resp
}

// canComplete reports whether all partitions that a member waits for are free. An eager consumer stops all its
// partitions to rejoin, so it does not rejoin for only some of them.
func (d *Draft) canComplete(m *member) bool {
	return !slices.ContainsFunc(m.wanted, func(p assignor.Partition) bool {
		_, has := findGrant(m.assigned, p)
		return !has && !d.g.isFreeFor(m, p)
	})
}

// askToRejoin starts the member's rebalance timeout, unless it runs already, and returns the error that makes it
// rejoin.
func (d *Draft) askToRejoin(m *member) *kerr.Error {
	if s := d.g.sessions[m.id]; s != nil && s.stepEnd.IsZero() {
		d.g.setStepDeadline(m.id, d.env.Now)
	}
	return kerr.RebalanceInProgress
}

// leaveClassic removes members of either protocol. An administrator may name a static member by its instance id alone.
func (d *Draft) leaveClassic(req *kmsg.LeaveGroupRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
	leavers := req.Members
	if req.Version < leaveManyVersion {
		leavers = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	var ids []string
	for _, leaver := range leavers {
		out := kmsg.LeaveGroupResponseMember{MemberID: leaver.MemberID, InstanceID: leaver.InstanceID}
		id := cmp.Or(leaver.MemberID, d.g.static[text(leaver.InstanceID)])
		if _, refusal := d.g.find(id, leaver.InstanceID); refusal != nil {
			out.ErrorCode = refusal.Err.Code
		} else {
			ids = append(ids, id)
		}
		resp.Members = append(resp.Members, out)
	}
	if req.Version < leaveManyVersion {
		resp.ErrorCode, resp.Members = resp.Members[0].ErrorCode, nil
	}
	d.remove(ids...)
	return resp
}
