package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	groupstate "github.com/skiffmq/skiff/brokerd/group/state"
	consumergroup "github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/fsm"
)

const (
	// membersGroup is a KIP-848 group that subscribes to the data topics.
	membersGroup                          = "members"
	memberSession, rebalanceTimeout       = 6 * time.Second, 5 * time.Second
	heartbeatInterval, assignmentInterval = 500 * time.Millisecond, time.Second
)

func groupLimits() groupstate.Limits {
	timeouts := consumergroup.Timeouts{Session: memberSession, Heartbeat: heartbeatInterval, Assignment: assignmentInterval}
	return groupstate.Limits{
		Consumer: consumergroup.Config{Timeouts: func(*fsm.Image, string) consumergroup.Timeouts { return timeouts }},
	}.WithDefaults()
}

// member is a consumer in membersGroup. It revokes late, pauses, leaves, and changes its subscription. Unlike the other
// clients, it continues until the end of the run.
//
// Two rules keep its requests in order, because KIP-848 does not protect I30 otherwise. A heartbeat is dropped if the
// member has given it up. And it is refused if a later coordinator has already received one.
type member struct {
	*client
	// id is new for each join.
	id    string
	joins int
	epoch int32
	// topics or regex is the subscription.
	topics   []string
	regex    string
	assignor string
	// owned is what the member consumes. It includes assigned.
	owned, assigned []fsm.PartitionID
	// changed is set if the next heartbeat must have all fields.
	changed bool
	// inFlight is the heartbeat that has no result yet. reached is the highest leader epoch that has received one.
	inFlight *kmsg.ConsumerGroupHeartbeatRequest
	reached  int32
}

func (s *Sim) populateGroup(make func(string) proc) {
	for i := range 4 {
		m := &member{client: s.newClient(make(fmt.Sprintf("member%d", i+1)))}
		s.txns.members.clients = append(s.txns.members.clients, m)
		m.rejoin()
		m.loop()
	}
}

// rejoin gives up all partitions. The next heartbeat joins the group.
func (m *member) rejoin() {
	m.joins++
	m.id, m.epoch, m.owned, m.assigned = fmt.Sprintf("%s.%d", m.name, m.joins), 0, nil, nil
	m.assignor = []string{"uniform", "uniform", "range"}[m.s.rnd.IntN(3)]
	m.subscribe()
}

func (m *member) subscribe() {
	m.topics, m.regex, m.changed = []string{"data1", "data2"}, "", true
	switch m.s.rnd.IntN(4) {
	case 0:
		m.topics = m.topics[:1]
	case 1:
		m.topics, m.regex = []string{}, "data.*"
	}
}

func (m *member) loop() {
	s := m.s
	pause := s.between(heartbeatInterval/5, heartbeatInterval)
	if !s.quiet && s.rnd.IntN(100) == 0 {
		pause = s.between(0, 2*memberSession)
	}
	s.agenda.after(pause, &m.proc, func() {
		if len(m.owned) > len(m.assigned) && (s.quiet || s.rnd.IntN(3) == 0) {
			m.owned, m.changed = m.assigned, true
		}
		if !s.quiet && s.rnd.IntN(30) == 0 {
			m.subscribe()
		}
		if req := m.heartbeat(); !s.quiet && s.rnd.IntN(50) == 0 {
			m.rejoin()
			req.MemberEpoch = -1
			m.sendHeartbeat(req)
		} else {
			m.sendHeartbeat(req)
		}
	})
}

func (m *member) heartbeat() *kmsg.ConsumerGroupHeartbeatRequest {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, membersGroup, m.id, m.epoch
	if !m.changed {
		return req
	}
	regex, assignor := m.regex, m.assignor
	req.SubscribedTopicNames, req.SubscribedTopicRegex, req.ServerAssignor = m.topics, &regex, &assignor
	req.RebalanceTimeoutMillis, req.Topics = int32(rebalanceTimeout.Milliseconds()), []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for _, id := range m.owned {
		req.Topics = append(req.Topics,
			kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: id.Topic, Partitions: []int32{id.Partition}})
	}
	if m.s.plant == RevokeEarly {
		req.Topics = req.Topics[:0]
	} else if m.s.plant == NeverRevoke && m.epoch > 0 {
		req.Topics = nil
	}
	return req
}

func (m *member) sendHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest) {
	r := toCoordinator(fsm.OffsetsTopic, membersGroup, req)
	r.what = fmt.Sprintf("heartbeat of %s in epoch %d", req.MemberID, req.MemberEpoch)
	r.serve = func(at destination, respond responder) {
		c := at.broker.coordinatorOf(at.id)
		if c == nil || m.inFlight != req || c.driver.LeaderEpoch < m.reached {
			respond(nil, kerr.NotCoordinator)
			return
		}
		m.reached = c.driver.LeaderEpoch
		c.submit(&consumergroup.Heartbeat{ConsumerGroupHeartbeatRequest: req},
			at.connection, func(resp kmsg.Response, err error) {
				if m.s.raft.unruly && m.s.rnd.IntN(10) == 0 {
					resp, err = nil, errNoAnswer // the response is lost
				}
				respond(resp, err)
			})
	}
	m.inFlight = req
	m.send(r, func(resp kmsg.Response, err error) {
		m.inFlight = nil
		answer, ok := resp.(*kmsg.ConsumerGroupHeartbeatResponse)
		switch {
		case req.MemberID != m.id: // it has left
		case ok && err == nil:
			m.answered(answer)
		case errors.Is(err, kerr.UnknownMemberID),
			errors.Is(err, kerr.FencedMemberEpoch), errors.Is(err, kerr.GroupIDNotFound):
			m.rejoin()
		default:
			m.changed = true
		}
		m.loop()
	})
}

// answered takes new partitions at once. The member revokes the others later.
func (m *member) answered(resp *kmsg.ConsumerGroupHeartbeatResponse) {
	m.epoch, m.changed = resp.MemberEpoch, false
	if resp.Assignment == nil {
		return
	}
	m.assigned = nil
	for _, t := range resp.Assignment.Topics {
		for _, number := range t.Partitions {
			m.assigned = append(m.assigned, fsm.PartitionID{Topic: t.TopicID, Partition: number})
		}
	}
	for _, id := range m.assigned {
		if !slices.Contains(m.owned, id) {
			m.s.txns.assigned(m, id)
			m.owned, m.changed = append(slices.Clip(m.owned), id), true
		}
	}
}

// subscribes reports whether the member subscribes to a data topic.
func (m *member) subscribes(topic string) bool {
	return m.regex != "" || slices.Contains(m.topics, topic)
}
