package consumer

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/assignor"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// nameBytesMax is the longest string that fits into a record key, or into the record of a classic group.
const nameBytesMax = 1<<15 - 1

// EmptyGroupID is the message for a heartbeat without a group id. Kafka's tests compare it.
const EmptyGroupID = "GroupId can't be empty."

// Heartbeat is a ConsumerGroupHeartbeat with the rights of its sender.
type Heartbeat struct {
	*kmsg.ConsumerGroupHeartbeatRequest
	// MayDescribe reports whether the sender may describe a topic now. Only a [Job] calls it. nil allows all topics.
	MayDescribe func(topic string) bool
}

// Refuse returns the error response.
func (h *Heartbeat) Refuse(r *Refusal) kmsg.Response {
	resp := h.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	resp.ErrorCode, resp.ErrorMessage = r.Err.Code, nullable(r.Message)
	return resp
}

// IsJoin reports whether the sender asks to become a member.
func (h *Heartbeat) IsJoin() bool { return h.MemberEpoch == joinEpoch }

// Check validates the fields of the request, without regard to its group.
func (h *Heartbeat) Check(cfg *Config) *Refusal {
	blank := func(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }
	problem := ""
	switch {
	case blank(&h.MemberID) && (h.Version >= 1 || h.MemberEpoch > joinEpoch || h.MemberEpoch == leaveEpoch):
		problem = "the member id is empty" // from version 1, the client generates it (KIP-1082)
	case blank(&h.Group):
		problem = EmptyGroupID
	case blank(h.InstanceID), blank(h.RackID):
		problem = "the instance id or the rack is empty; send null instead"
	case len(h.MemberID) > nameBytesMax, len(text(h.InstanceID)) > nameBytesMax:
		problem = "the member id or the instance id has more than 32767 bytes"
	case h.MemberEpoch < awayEpoch:
		problem = "the member epoch is below -2"
	case h.MemberEpoch == awayEpoch && h.InstanceID == nil:
		problem = "member epoch -2 needs an instance id"
	case !h.IsJoin():
	case h.RebalanceTimeoutMillis < 0:
		problem = "a member that joins must send its rebalance timeout"
	case h.Topics == nil || len(h.Topics) > 0:
		problem = "a member that joins must send an empty list of partitions"
	case h.SubscribedTopicNames == nil && h.SubscribedTopicRegex == nil:
		problem = "a member that joins must send topic names or a regular expression"
	}
	if problem != "" {
		return &Refusal{kerr.InvalidRequest, problem}
	}
	if h.ServerAssignor != nil && !slices.Contains(cfg.Assignors, *h.ServerAssignor) {
		// Kafka's tests compare the text.
		return refuse(kerr.UnsupportedAssignor, "ServerAssignor %.60s is not supported. Supported assignors: %s.",
			*h.ServerAssignor, strings.Join(cfg.Assignors, ", "))
	}
	return nil
}

// heartbeat decides a ConsumerGroupHeartbeat that has passed [Heartbeat.Check].
func (d *Draft) heartbeat(c *machine.Call, h *Heartbeat) kmsg.Response {
	resp := h.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	old, refusal := d.sender(h)
	if refusal != nil {
		return h.Refuse(refusal)
	}
	if h.MemberEpoch < joinEpoch {
		d.leave(old, h.MemberEpoch)
		resp.MemberID, resp.MemberEpoch = &h.MemberID, h.MemberEpoch
		return resp
	}
	id := h.MemberID
	if id == "" {
		id = d.env.NewMemberID(c.ClientID)
	}
	p := h.profile(c, old.profile)
	if refusal := d.admits(old, id, p); refusal != nil {
		return h.Refuse(refusal)
	}
	before := old.assignment
	m := d.advance(old, id, p, ownedIn(h.Topics))
	d.g.renew(id, d.env.Now.Add(d.timeouts.Session))
	d.wantResolution(m.regex, h.MayDescribe)

	resp.MemberID, resp.MemberEpoch = &id, m.epoch
	resp.HeartbeatIntervalMillis = int32(d.timeouts.Heartbeat.Milliseconds())
	// A client sends all fields after an error or a timeout, when it may have missed its assignment.
	full := h.RebalanceTimeoutMillis >= 0 &&
		(h.SubscribedTopicNames != nil || h.SubscribedTopicRegex != nil) && h.Topics != nil
	if full || h.MemberEpoch != before.epoch || m.assignment != before && !slices.Equal(m.assigned, before.assigned) {
		resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{}
		for _, t := range byTopic(partitionsOf(m.assigned)) {
			resp.Assignment.Topics = append(resp.Assignment.Topics,
				kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: t.id, Partitions: t.numbers})
		}
	}
	return resp
}

// sender returns a copy of the member that sent a heartbeat. For a join, see [Group.predecessor].
func (d *Draft) sender(h *Heartbeat) (member, *Refusal) {
	if h.IsJoin() {
		old := d.g.predecessor(h.MemberID, text(h.InstanceID))
		// The same member id may join again, for example because the first response was lost. A classic member cannot
		// say that it restarts, so it is replaced as in a classic group.
		if old.id != "" && old.id != h.MemberID && old.epoch != awayEpoch && !old.isClassic() {
			return old, refuse(kerr.UnreleasedInstanceID,
				"instance id %.60q belongs to member %.60q on %s; stop that consumer, or wait until its session ends",
				old.instance, old.id, old.host)
		}
		return old, nil
	}
	m, refusal := d.g.find(h.MemberID, h.InstanceID)
	switch {
	case refusal != nil:
		return member{}, refusal
	case h.MemberEpoch < joinEpoch, h.MemberEpoch == m.epoch:
	case h.MemberEpoch == m.previousEpoch && m.epoch != awayEpoch && ownedIn(h.Topics).within(m.assigned):
		// The response with the new epoch was lost.
	default:
		return member{}, refuse(kerr.FencedMemberEpoch,
			"the member epoch is %d, expected %d; give up all partitions and join again", h.MemberEpoch, m.epoch)
	}
	return *m, nil
}

// find looks up a member. If an instance id is given, it must belong to that member id.
func (g *Group) find(id string, instance *string) (*member, *Refusal) {
	if instance != nil {
		owner, known := g.static[*instance]
		if !known {
			return nil, refuse(kerr.UnknownMemberID, "the group has no member with instance id %.60q; join again", *instance)
		}
		if owner != id {
			return nil, refuse(kerr.FencedInstanceID,
				"instance id %.60q has passed to member %.60q; give each consumer its own group.instance.id", *instance, owner)
		}
	}
	m := g.members[id]
	if m == nil {
		return nil, refuse(kerr.UnknownMemberID, "the group has no member %.60q; join again", id)
	}
	return m, nil
}

// predecessor returns a copy of the member whose place a joining client takes: the one with its instance id, or else
// with its member id. If the client is new, the result has no id and no records.
func (g *Group) predecessor(id, instance string) member {
	if m := g.members[cmp.Or(g.static[instance], id)]; m != nil {
		return *m
	}
	return member{profile: noProfile, target: noTarget, assignment: noAssignment}
}

// profile returns the sender's profile after this heartbeat. Null fields are unchanged, except in a join. It returns
// old itself if nothing changes.
func (h *Heartbeat) profile(c *machine.Call, old *profile) *profile {
	p := *old
	if h.IsJoin() {
		p = profile{instance: old.instance}
	}
	p.clientID, p.host, p.protocols, p.session = c.ClientID, c.Host, nil, 0
	p.instance, p.rack = cmp.Or(text(h.InstanceID), p.instance), cmp.Or(text(h.RackID), p.rack)
	p.preferred = cmp.Or(text(h.ServerAssignor), p.preferred)
	if h.RebalanceTimeoutMillis >= 0 {
		p.rebalanceTimeout = millis(h.RebalanceTimeoutMillis)
	}
	if h.SubscribedTopicNames != nil || h.SubscribedTopicRegex != nil {
		if h.SubscribedTopicNames != nil {
			p.topics = h.SubscribedTopicNames
		}
		p.subscribe(slices.Clone(p.topics), *cmp.Or(h.SubscribedTopicRegex, &p.regex))
	}
	if p.equal(old) {
		return old
	}
	return &p
}

// admits checks that the group has room for a member with profile p, which takes the place of old.
func (d *Draft) admits(old member, id string, p *profile) *Refusal {
	if p == old.profile && len(id) <= len(old.id) { // a static member can come back with a longer id
		return nil
	}
	if old.id == "" && len(d.g.members) >= d.env.MembersMax {
		return refuse(kerr.GroupMaxSizeReached,
			"the group has %d members, which is the limit; raise group.consumer.max.size", len(d.g.members))
	}
	if len(id) > len(old.id) && !d.g.hasRoomForKeys(id) {
		return refuse(kerr.GroupMaxSizeReached,
			"the ids of the group and its %d members are too long for more members; use shorter ids", len(d.g.members))
	}
	if p.regex != old.regex && p.regex != "" {
		if refusal := checkRegex(p.regex); refusal != nil {
			return refusal
		}
	}
	return d.checkBudget(old, id, p)
}

// advance stores a member's profile, updates the target if that is due, and moves the member towards it.
func (d *Draft) advance(old member, id string, p *profile, owned ownedList) *member {
	g := d.g
	if !g.HasRecords() {
		d.put(change{kind: epochKey, value: &groupEpoch{number: firstEpoch}},
			change{kind: targetEpochKey, value: &targetEpoch{number: firstEpoch}})
	}
	resubscribed := p.subscription != old.subscription &&
		(!slices.Equal(p.topics, old.topics) || !slices.Equal(g.matches(p.regex), g.matches(old.regex)))
	assignorBefore := g.assignor(d.env.Config)
	replaced := old.id != "" && old.id != id
	if replaced {
		// A static member has restarted. Its old process has stopped, so it owns nothing.
		resubscribed = resubscribed || g.members[id] != nil // two members become one
		d.put(memberTombstones(old.id)...)
		d.put(change{targetKey, id, &target{old.wanted}}, change{assignmentKey, id, &assignment{assigned: old.assigned}})
		owned = ownedList{}
	}
	if replaced || p != old.profile {
		var overwritten string
		if m := g.members[id]; m != nil {
			overwritten = m.regex
		}
		d.put(change{profileKey, id, p})
		d.dropUnusedResolutions(old.regex, overwritten)
	}
	d.refresh(p.host, resubscribed || g.assignor(d.env.Config) != assignorBefore)
	m := g.members[id]
	if resubscribed || !m.isSettled(g.targetEpoch.number) {
		d.reconcile(m, owned)
	}
	return m
}

// leave removes a member, or keeps the place of a static member for one session.
func (d *Draft) leave(m member, epoch int32) {
	if epoch == leaveEpoch {
		d.remove(m.id)
		return
	}
	if m.epoch != awayEpoch {
		d.put(change{assignmentKey, m.id, &assignment{epoch: awayEpoch, previousEpoch: m.epoch, assigned: m.assigned}})
		d.g.renew(m.id, d.env.Now.Add(d.timeouts.Session))
	}
}

// remove removes members, and converts the group back if only classic members are left. The next heartbeat computes the
// new target, so that many members can leave for the price of one.
func (d *Draft) remove(ids ...string) {
	g := d.g
	if len(ids) == 0 {
		return
	}
	for _, id := range ids {
		if m := g.members[id]; m != nil {
			regex := m.regex
			d.put(memberTombstones(id)...)
			d.dropUnusedResolutions(regex)
		}
	}
	d.raiseEpoch()
	if g.IsEmpty() {
		d.put(change{kind: targetEpochKey, value: &targetEpoch{number: g.epoch.number, timeMs: d.env.Now.UnixMilli()}})
		d.first = true
	}
	d.maybeDowngrade()
}

// ownedList lists the partitions that a member says it owns. It is nil if the member has not said so.
type ownedList []assignor.Partition

func ownedIn(topics []kmsg.ConsumerGroupHeartbeatRequestTopic) ownedList {
	if topics == nil {
		return nil
	}
	owned := ownedList{}
	for _, t := range topics {
		for _, number := range t.Partitions {
			owned = append(owned, assignor.Partition{Topic: t.TopicID, Number: number})
		}
	}
	return owned
}

// within reports whether the member is known to own no other partitions than these.
func (o ownedList) within(grants []grant) bool {
	return o != nil && !slices.ContainsFunc(o, func(p assignor.Partition) bool { _, found := findGrant(grants, p); return !found })
}

// mayHave reports whether the member may still own any of these partitions.
func (o ownedList) mayHave(grants []grant) bool {
	return len(grants) > 0 && (o == nil || slices.ContainsFunc(o, func(p assignor.Partition) bool { _, found := findGrant(grants, p); return found }))
}
