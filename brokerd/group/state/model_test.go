package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"
)

// TestGenerationsAndOffsetsOnlyGrow runs random client actions while the log stalls, fails and changes leaders. It
// checks that:
//
//   - each generation has one leader, and each member gets the assignment from that leader;
//   - assignments never go back to an older generation;
//   - the committed offset is the last one in the log, and never below an acknowledged one (I23);
//   - every request gets exactly one response.
func TestGenerationsAndOffsetsOnlyGrow(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &model{world: newWorld(t), rt: t, leaders: map[int32]string{}}
		m.heard = m.checkResponse
		client := rapid.SampledFrom(modelClients)
		t.Repeat(map[string]func(*rapid.T){
			"join":       func(t *rapid.T) { m.join(client.Draw(t, "who"), rapid.Bool().Draw(t, "old client")) },
			"sync":       func(t *rapid.T) { m.sync(client.Draw(t, "who")) },
			"heartbeat":  func(t *rapid.T) { m.beat(client.Draw(t, "who")) },
			"commit":     func(t *rapid.T) { m.commit(client.Draw(t, "who")) },
			"leave":      func(t *rapid.T) { m.leave(client.Draw(t, "who")) },
			"disconnect": func(t *rapid.T) { m.disconnect(client.Draw(t, "who")) },
			"wait":       func(t *rapid.T) { m.wait(time.Duration(rapid.IntRange(1, 30).Draw(t, "seconds")) * time.Second) },
			"share out": func(t *rapid.T) {
				m.rebalance(rapid.SliceOfNDistinct(client, 1, len(modelClients), rapid.ID).Draw(t, "who"))
			},
			"restart": func(t *rapid.T) {
				who := client.Draw(t, "who")
				delete(m.last, who)
				m.join(who, rapid.Bool().Draw(t, "old client"))
			},
			"sync late": func(t *rapid.T) {
				who := client.Draw(t, "who")
				m.generations[who]--
				m.sync(who)
				m.generations[who]++
			},
			"the log stalls": func(*rapid.T) {
				m.holding, m.refusal = true, nil
			},
			"the log refuses": func(*rapid.T) {
				m.holding, m.refusal = false, kerr.CoordinatorNotAvailable
				m.completeWrites()
			},
			"the log takes": func(*rapid.T) {
				m.holding, m.refusal = false, nil
				m.completeWrites()
			},
			"failover": func(*rapid.T) { m.cmdFailover(nil, nil) },
			"": func(*rapid.T) {
				m.groups.check(m.t)
				m.checkOffset()
			},
		})
		m.end()
	})
}

// modelClients are three dynamic members and two static ones.
var modelClients = []string{"a", "b", "c", "static-d", "static-e"}

// instanceOf is the instance id of a client, nil for dynamic ones.
func instanceOf(client string) *string {
	if strings.HasPrefix(client, "static") {
		return &client
	}
	return nil
}

// model tracks the responses that clients have seen.
type model struct {
	*world
	rt *rapid.T
	// leaders maps a generation to the leader that assigned it. newest is the highest such generation.
	leaders map[int32]string
	newest  int32
	// next numbers the commits. answered is the highest acknowledged offset.
	next, answered int64
	// rosters holds the member list that each client received as leader.
	rosters map[string][]kmsg.JoinGroupResponseMember
}

func (m *model) join(client string, old bool) {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.MemberID, req.ProtocolType = 9, "g", m.last[client], consumerType
	if old {
		req.Version = 3
	}
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis, req.InstanceID = 10_000, 20_000, instanceOf(client)
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
	m.ask(client, req)
}

// rebalance makes the clients join and sync.
func (m *model) rebalance(clients []string) {
	for range 2 { // the second time with the id that they were given
		for _, c := range clients {
			m.join(c, false)
		}
	}
	m.wait(6 * time.Second)
	for _, c := range clients {
		m.sync(c)
	}
}

func (m *model) sync(client string) {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version, req.Group, req.MemberID, req.Generation, req.InstanceID = 5, "g", m.last[client], m.generations[client], instanceOf(client)
	for _, member := range m.rosters[client] {
		text := fmt.Sprintf("%d %s %s", req.Generation, req.MemberID, member.MemberID)
		req.GroupAssignment = append(req.GroupAssignment,
			kmsg.SyncGroupRequestGroupAssignment{MemberID: member.MemberID, MemberAssignment: []byte(text)})
	}
	m.ask(client, req)
}

// disconnect abandons the JoinGroup requests that a client is waiting for.
func (m *model) disconnect(client string) {
	if g := m.groups.groups["g"]; g != nil {
		for _, member := range g.inOrder() {
			if m.calls[member.joining] == client {
				m.act(m.groups.Abandon(m.now, member.joining))
			}
		}
	}
}

func (m *model) beat(client string) {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.Generation, req.InstanceID = 4, "g", m.last[client], m.generations[client], instanceOf(client)
	m.ask(client, req)
}

func (m *model) leave(client string) {
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Version, req.Group, req.Members = 5, "g", []kmsg.LeaveGroupRequestMember{
		{MemberID: m.last[client], InstanceID: instanceOf(client)},
	}
	m.ask(client, req)
}

func (m *model) commit(client string) {
	m.next++
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.MemberID, req.Generation, req.InstanceID = 8, "g", m.last[client], m.generations[client], instanceOf(client)
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "foo", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: m.next}}}}
	m.ask(client, req)
}

func (m *model) checkResponse(client string, req kmsg.Request, resp kmsg.Response) {
	switch r := resp.(type) {
	case *kmsg.JoinGroupResponse:
		if m.rosters == nil {
			m.rosters = map[string][]kmsg.JoinGroupResponseMember{}
		}
		m.rosters[client] = r.Members
	case *kmsg.SyncGroupResponse:
		asked := req.(*kmsg.SyncGroupRequest)
		if r.ErrorCode == 0 {
			m.assigned(asked.Generation, asked.MemberID, string(r.MemberAssignment))
		}
	case *kmsg.OffsetCommitResponse:
		if r.Topics[0].Partitions[0].ErrorCode == 0 {
			m.answered = max(m.answered, req.(*kmsg.OffsetCommitRequest).Topics[0].Partitions[0].Offset)
		}
	}
}

func (m *model) assigned(generation int32, member, assignment string) {
	if generation < m.newest {
		m.rt.Fatalf("an assignment of generation %d after one of %d", generation, m.newest)
	}
	m.newest = generation
	words := strings.Fields(assignment)
	if len(words) == 3 && instanceOf(m.clientOf(member)) != nil && m.clientOf(words[2]) == m.clientOf(member) {
		words[2] = member // a restarted static member keeps its assignment
	}
	if len(words) != 3 || words[0] != fmt.Sprint(generation) || words[2] != member {
		m.rt.Fatalf("member %s of generation %d is given %q", member, generation, assignment)
	}
	if known, ok := m.leaders[generation]; ok && known != words[1] {
		m.rt.Fatalf("generation %d has the leaders %s and %s", generation, known, words[1])
	}
	m.leaders[generation] = words[1]
}

// clientOf returns the client that a member id was issued to.
func (m *model) clientOf(member string) string {
	parts := uuid.FindStringSubmatch(member)
	if parts == nil {
		m.rt.Fatalf("odd member id %q", member)
	}
	return parts[1]
}

// checkOffset compares the committed offset with the log.
func (m *model) checkOffset() {
	want := int64(-1)
	for _, r := range m.log {
		if e, err := decode(r.Record); err != nil {
			m.rt.Fatalf("log: %v", err)
		} else if e.offset != nil {
			want = e.offset.Offset
		}
	}
	got := int64(-1)
	if g := m.groups.groups["g"]; g != nil {
		if o, ok := g.offsets[Partition{"foo", 0}]; ok {
			got = o.Offset
		}
	}
	if got != want || got < m.answered && m.answered > 0 {
		m.rt.Fatalf("I23: the committed offset is %d, the log has %d, %d was answered", got, want, m.answered)
	}
}

// end completes all writes and waits 15 minutes. No request or member may remain afterwards.
func (m *model) end() {
	m.holding, m.refusal = false, nil
	m.completeWrites()
	m.wait(15 * time.Minute)
	for c, client := range m.calls {
		m.rt.Fatalf("%s still waits for the answer to %T", client, c.Request)
	}
	if g := m.groups.groups["g"]; g != nil && (g.phase != empty || len(g.members)+len(g.pending) > 0) {
		m.rt.Fatalf("after all sessions expired, the group is %s with %d members", g.phase, len(g.members))
	}
}
