package conformance

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// member is the state of a group member.
type member struct {
	id, earlier string
	generation  int32
	instance    *string
}

// hear stores the result of a JoinGroup.
func (m *member) hear(response kmsg.Response) {
	if r, ok := response.(*kmsg.JoinGroupResponse); ok && r.MemberID != "" && r.MemberID != m.id {
		m.id, m.earlier = r.MemberID, m.id
		m.generation = r.Generation
	} else if ok {
		m.generation = r.Generation
	}
}

// asks returns a step that builds its request from the member's current state, and updates that state from the
// response.
func (m *member) asks(name string, request func() kmsg.Request) Step {
	return Step{Name: name, Request: func(func(string) [16]byte) kmsg.Request { return request() }, Hear: m.hear}
}

func (m *member) join(name string, change func(*kmsg.JoinGroupRequest)) Step {
	return m.asks(name, func() kmsg.Request {
		r := kmsg.NewPtrJoinGroupRequest()
		r.Group, r.MemberID, r.InstanceID, r.ProtocolType, r.SessionTimeoutMillis, r.RebalanceTimeoutMillis = "g", m.id, m.instance, "consumer", 30_000, 60_000
		subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"consumed"}}
		for _, protocol := range []string{"range", "sticky"} {
			r.Protocols = append(r.Protocols,
				kmsg.JoinGroupRequestProtocol{Name: protocol, Metadata: subscription.AppendTo(nil)})
		}
		if change != nil {
			change(r)
		}
		return r
	})
}

func (m *member) sync(name string, change func(*kmsg.SyncGroupRequest)) Step {
	return m.asks(name, func() kmsg.Request {
		r := kmsg.NewPtrSyncGroupRequest()
		r.Group, r.MemberID, r.InstanceID, r.Generation = "g", m.id, m.instance, m.generation
		r.ProtocolType, r.Protocol = kmsg.StringPtr("consumer"), kmsg.StringPtr("range")
		r.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: m.id, MemberAssignment: []byte("all")}}
		if change != nil {
			change(r)
		}
		return r
	})
}

func (m *member) heartbeat(name string, change func(*kmsg.HeartbeatRequest)) Step {
	return m.asks(name, func() kmsg.Request {
		r := kmsg.NewPtrHeartbeatRequest()
		r.Group, r.MemberID, r.InstanceID, r.Generation = "g", m.id, m.instance, m.generation
		if change != nil {
			change(r)
		}
		return r
	})
}

func (m *member) leave(name string, change func(*kmsg.LeaveGroupRequestMember)) Step {
	return m.asks(name, func() kmsg.Request {
		r, who := kmsg.NewPtrLeaveGroupRequest(), kmsg.NewLeaveGroupRequestMember()
		r.Group, who.MemberID, who.InstanceID = "g", m.id, m.instance
		if change != nil {
			change(&who)
		}
		r.Members = append(r.Members, who)
		return r
	})
}

// commit commits offset 5 of partition 0 of a topic.
func (m *member) commit(name, topic string, change func(*kmsg.OffsetCommitRequest)) Step {
	return m.asks(name, func() kmsg.Request {
		r, t, p := kmsg.NewPtrOffsetCommitRequest(), kmsg.NewOffsetCommitRequestTopic(), kmsg.NewOffsetCommitRequestTopicPartition()
		r.Group, r.MemberID, r.InstanceID, r.Generation = "g", m.id, m.instance, m.generation
		p.Offset, p.Metadata = 5, kmsg.StringPtr("note")
		t.Topic, t.Partitions = topic, append(t.Partitions, p)
		r.Topics = append(r.Topics, t)
		if change != nil {
			change(r)
		}
		return r
	})
}

// byHand removes the membership from a commit, as for a consumer with manually assigned partitions.
func byHand(r *kmsg.OffsetCommitRequest) { r.MemberID, r.InstanceID, r.Generation = "", nil, -1 }

// groups returns the steps for consumer groups. Requests are sequential, so each group has one member.
func groups() []Step {
	all := append([]Step{fixed("create a topic to consume", create(false, topic("consumed", 1, 1), topic("left", 1, 1)))},
		strangers()...)
	all = append(all, dynamicMember()...)
	return append(all, staticMember()...)
}

// strangers returns requests from clients that are not members.
func strangers() []Step {
	m := &member{id: "stranger", generation: 7}
	return []Step{
		fixed("describe a group that is none", describeGroup("nosuch")),
		fixed("delete a group that is none", deleteGroup("nosuch")),
		fixed("fetch offsets of a group that is none", fetchOffsets("nosuch", "consumed")),
		fixed("fetch all offsets of a group that is none", fetchOffsets("nosuch")),
		fixed("delete offsets of a group that is none", deleteOffsets("nosuch", "consumed")),
		m.heartbeat("heartbeat to a group that is none", nil),
		m.sync("sync with a group that is none", nil),
		m.leave("leave a group that is none", nil),
		m.commit("commit as a member of a group that is none", "consumed", nil),
		m.join("join a group that is none as a member", nil),
		m.join("join without a group", func(r *kmsg.JoinGroupRequest) { r.Group, r.MemberID = "", "" }),
		m.join("join with a short session", func(r *kmsg.JoinGroupRequest) { r.SessionTimeoutMillis, r.MemberID = 10, "" }),
		m.join("join without protocols", func(r *kmsg.JoinGroupRequest) { r.Protocols, r.MemberID = nil, "" }),
		m.join("join without a protocol type", func(r *kmsg.JoinGroupRequest) { r.ProtocolType, r.MemberID = "", "" }),
		m.commit("commit by hand", "consumed", byHand),
		m.commit("commit by hand in another group", "left", func(r *kmsg.OffsetCommitRequest) { byHand(r); r.Group = "hand" }),
		m.commit("commit for a topic that is none", "nowhere", byHand),
		m.commit("commit a long text", "consumed", func(r *kmsg.OffsetCommitRequest) {
			byHand(r)
			r.Topics[0].Partitions[0].Metadata = kmsg.StringPtr(long(4097))
		}),
		fixed("describe a group without members", describeGroup("hand")),
		fixed("fetch offsets committed by hand", fetchOffsets("hand", "left", "consumed")),
		fixed("delete offsets committed by hand", deleteOffsets("hand", "left", "consumed", "nowhere")),
		fixed("see them gone", fetchOffsets("hand")),
	}
}

// dynamicMember returns the requests of one member, from joining to leaving.
func dynamicMember() []Step {
	m := &member{generation: -1}
	return []Step{
		m.join("join", nil),
		fixed("describe a group that expects a member", describeGroup("g")),
		m.join("join with the id", nil),
		fixed("describe a group that shares out", describeGroup("g")),
		m.heartbeat("heartbeat before the assignment", nil),
		m.commit("commit before the assignment", "consumed", nil),
		m.join("join once more before the assignment", nil),
		m.sync("sync in another generation", func(r *kmsg.SyncGroupRequest) { r.Generation++ }),
		m.sync("sync as somebody else", func(r *kmsg.SyncGroupRequest) { r.MemberID = "stranger" }),
		m.sync("sync with another protocol", func(r *kmsg.SyncGroupRequest) { r.Protocol = kmsg.StringPtr("sticky") }),
		m.sync("sync with another protocol type", func(r *kmsg.SyncGroupRequest) { r.ProtocolType = kmsg.StringPtr("connect") }),
		m.sync("sync", nil),
		m.sync("sync again", nil),
		fixed("describe a stable group", describeGroup("g")),
		fixed("list groups", listGroups("")),
		fixed("list empty groups", listGroups("Empty")),
		m.heartbeat("heartbeat", nil),
		m.heartbeat("heartbeat in another generation", func(r *kmsg.HeartbeatRequest) { r.Generation-- }),
		m.heartbeat("heartbeat as somebody else", func(r *kmsg.HeartbeatRequest) { r.MemberID = "stranger" }),
		m.heartbeat("heartbeat with an instance that is none", func(r *kmsg.HeartbeatRequest) { r.InstanceID = kmsg.StringPtr("two") }),
		m.commit("commit", "consumed", nil),
		m.commit("commit what nobody reads", "left", nil),
		m.commit("commit in another generation", "consumed", func(r *kmsg.OffsetCommitRequest) { r.Generation++ }),
		m.commit("commit as somebody else", "consumed", func(r *kmsg.OffsetCommitRequest) { r.MemberID = "stranger" }),
		m.commit("commit by hand beside members", "consumed", byHand),
		fixed("fetch offsets", fetchOffsets("g", "consumed", "left", "nowhere")),
		fixed("fetch all offsets", fetchOffsets("g")),
		fixed("delete a group with members", deleteGroup("g")),
		fixed("delete offsets that are read and others", deleteOffsets("g", "consumed", "left")),
		m.join("join with another protocol", func(r *kmsg.JoinGroupRequest) {
			r.MemberID, r.Protocols = "", r.Protocols[:1]
			r.Protocols[0].Name = "other"
		}),
		m.join("join with another protocol type", func(r *kmsg.JoinGroupRequest) { r.MemberID, r.ProtocolType = "", "connect" }),
		m.join("the leader joins again", nil),
		m.heartbeat("heartbeat after that", nil),
		m.sync("sync after that", nil),
		m.leave("leave as somebody else", func(r *kmsg.LeaveGroupRequestMember) { r.MemberID = "stranger" }),
		m.leave("leave", nil),
		m.leave("leave again", nil),
		fixed("describe a group that was left", describeGroup("g")),
		m.heartbeat("heartbeat to a group that was left", nil),
		m.join("join a group that was left, with the old id", nil),
		fixed("fetch offsets of a group that was left", fetchOffsets("g")),
		fixed("delete a group that was left", deleteGroup("g")),
		fixed("fetch offsets of a group that was deleted", fetchOffsets("g")),
	}
}

// staticMember restarts under its instance id.
func staticMember() []Step {
	m := &member{generation: -1, instance: kmsg.StringPtr("one")}
	return []Step{
		m.join("join with an instance", nil),
		m.sync("sync with an instance", nil),
		m.join("restart", func(r *kmsg.JoinGroupRequest) { r.MemberID = "" }),
		m.sync("sync after a restart", nil),
		m.heartbeat("heartbeat after a restart", nil),
		m.heartbeat("heartbeat of the process before", func(r *kmsg.HeartbeatRequest) { r.MemberID = m.earlier }),
		m.heartbeat("the same without its instance", func(r *kmsg.HeartbeatRequest) { r.MemberID, r.InstanceID = m.earlier, nil }),
		m.commit("commit of the process before", "consumed", func(r *kmsg.OffsetCommitRequest) { r.MemberID = m.earlier }),
		m.sync("sync of the process before", func(r *kmsg.SyncGroupRequest) { r.MemberID = m.earlier }),
		m.join("join of the process before", func(r *kmsg.JoinGroupRequest) { r.MemberID = m.earlier }),
		fixed("describe a group with an instance", describeGroup("g")),
		m.leave("leave as the process before", func(r *kmsg.LeaveGroupRequestMember) { r.MemberID = m.earlier }),
		m.leave("leave with an instance that is none", func(r *kmsg.LeaveGroupRequestMember) {
			r.MemberID, r.InstanceID = "", kmsg.StringPtr("two")
		}),
		m.leave("leave by the instance alone", func(r *kmsg.LeaveGroupRequestMember) { r.MemberID = "" }),
		fixed("describe a group whose instance left", describeGroup("g")),
	}
}

func describeGroup(name string) kmsg.Request {
	r := kmsg.NewPtrDescribeGroupsRequest()
	r.Groups = []string{name}
	return r
}

func deleteGroup(name string) kmsg.Request {
	r := kmsg.NewPtrDeleteGroupsRequest()
	r.Groups = []string{name}
	return r
}

func listGroups(state string) kmsg.Request {
	r := kmsg.NewPtrListGroupsRequest()
	if state != "" {
		r.StatesFilter = []string{state}
	}
	return r
}

// fetchOffsets asks for partition 0 of some topics, or for everything.
func fetchOffsets(group string, topics ...string) kmsg.Request {
	r, g := kmsg.NewPtrOffsetFetchRequest(), kmsg.NewOffsetFetchRequestGroup()
	g.Group = group
	for _, name := range topics {
		t := kmsg.NewOffsetFetchRequestGroupTopic()
		t.Topic, t.Partitions = name, []int32{0}
		g.Topics = append(g.Topics, t)
	}
	r.Groups = append(r.Groups, g)
	return r
}

func deleteOffsets(group string, topics ...string) kmsg.Request {
	r := kmsg.NewPtrOffsetDeleteRequest()
	r.Group = group
	for _, name := range topics {
		t := kmsg.NewOffsetDeleteRequestTopic()
		t.Topic, t.Partitions = name, append(t.Partitions, kmsg.NewOffsetDeleteRequestTopicPartition())
		r.Topics = append(r.Topics, t)
	}
	return r
}
