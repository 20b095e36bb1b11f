package state

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
)

// TestAPartitionHasOneOwner runs consumers that revoke late, lose responses, crash, and change their subscription and
// their protocol. Meanwhile topics grow, and the log stalls, fails and changes leaders. It checks that:
//
//   - two members never consume the same partition (I30);
//   - member epoch <= target epoch <= group epoch (I31), and the log alone gives the same group;
//   - once the faults end, the epochs become equal and every partition has an owner.
func TestAPartitionHasOneOwner(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := newFleet(t)
		who := func(t *rapid.T) *app { return m.apps[rapid.IntRange(0, len(m.apps)-1).Draw(t, "who")] }
		mixed := rapid.Bool().Draw(t, "mixed protocols")
		t.Repeat(map[string]func(*rapid.T){
			"step": func(t *rapid.T) { m.step(who(t)) },
			"all step": func(t *rapid.T) {
				m.wait(time.Second)
				for _, a := range rapid.Permutation(m.apps).Draw(t, "order") {
					m.step(a)
				}
			},
			"revoke":        func(t *rapid.T) { who(t).revoke() },
			"lose response": func(t *rapid.T) { a := who(t); a.deaf = true; m.step(a); m.timeOut(a) },
			"subscribe": func(t *rapid.T) {
				a := who(t)
				a.subscription, a.full = rapid.IntRange(0, 2).Draw(t, "subscription"), true
			},
			"restart": func(t *rapid.T) {
				m.restart(who(t), rapid.Bool().Draw(t, "leave first"), mixed && rapid.Bool().Draw(t, "classic"))
			},
			"grow":    func(t *rapid.T) { m.grow(rapid.SampledFrom([]string{"foo", "bar"}).Draw(t, "topic")) },
			"resolve": func(*rapid.T) { m.cmdResolve(nil, nil) },
			"wait":    func(t *rapid.T) { m.wait(time.Duration(rapid.IntRange(1, 40).Draw(t, "seconds")) * time.Second) },
			"log": func(t *rapid.T) {
				mode := rapid.IntRange(0, 3).Draw(t, "mode")
				if m.holding, m.refusal = mode == 0, nil; mode == 1 {
					m.refusal = kerr.CoordinatorNotAvailable
				}
				m.completeWrites()
			},
			"failover": func(*rapid.T) {
				m.cmdFailover(nil, nil)
				for _, a := range m.apps {
					m.timeOut(a)
				}
			},
			"": func(*rapid.T) { m.check() },
		})
		m.end()
	})
}

// fleet is a world with applications in group g.
type fleet struct {
	*world
	apps []*app
}

// app is a consumer. With the classic protocol it is eager and dynamic, and subscribes to foo.
type app struct {
	name, id string
	// run counts its restarts.
	run             int
	static, classic bool
	// subscription is 0 for foo, 1 for foo and bar, and 2 for a regular expression that matches both.
	subscription int
	epoch        int32
	// assigned is its last assignment. It consumes owned, which has the revoked partitions too until it gives them up.
	assigned, owned map[Partition]bool
	// request is its request in flight. full makes it send all fields next, and deaf makes it miss the response.
	request    kmsg.Request
	full, deaf bool
	// sync is its next request, if it is classic and has joined. stable is set after that.
	sync   *kmsg.SyncGroupRequest
	stable bool
}

func (a *app) revoke() { a.owned = maps.Clone(a.assigned) }

func newFleet(t tester) *fleet {
	m := &fleet{world: newWorld(t)}
	m.setTopic("foo", 5)
	m.setTopic("bar", 2)
	for i := range 4 {
		m.apps = append(m.apps, &app{name: fmt.Sprint("app", i), static: i >= 2})
	}
	m.heard = m.receive
	return m
}

func (m *fleet) grow(name string) {
	t, _ := m.image.TopicByName(name)
	m.setTopic(name, t.NumPartitions()+1)
}

// step sends the application's next request, unless it waits for a response.
func (m *fleet) step(a *app) {
	switch {
	case a.request != nil:
		return
	case !a.classic:
		a.request = m.heartbeatOf(a)
	case a.stable:
		a.request = &kmsg.HeartbeatRequest{Version: 4, Group: "g", MemberID: a.id, Generation: a.epoch}
	case a.sync != nil:
		a.request, a.sync = a.sync, nil
	default:
		a.assigned, a.owned = nil, nil
		subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"foo"}}
		a.request = &kmsg.JoinGroupRequest{
			Version: 9, Group: "g", MemberID: a.id, ProtocolType: consumerType,
			SessionTimeoutMillis: 30_000, RebalanceTimeoutMillis: 20_000,
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
		}
	}
	m.ask(a.name, a.request)
}

func (m *fleet) heartbeatOf(a *app) *consumer.Heartbeat {
	a.id = fmt.Sprint(a.name, "-", a.run)
	req := plainBeat("g", a.id, a.epoch)
	if a.static {
		req.InstanceID = &a.name
	}
	if a.full || a.epoch == 0 {
		req.RebalanceTimeoutMillis, req.SubscribedTopicRegex = 20_000, kmsg.StringPtr([]string{"", "", "..."}[a.subscription])
		req.SubscribedTopicNames = [][]string{{"foo"}, {"foo", "bar"}, {}}[a.subscription]
	}
	req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for _, p := range sorted(maps.Keys(a.owned)) {
		req.Topics = append(req.Topics,
			kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: m.topicID(p.Topic), Partitions: []int32{p.Number}})
	}
	if !a.full && a.epoch > 0 && len(a.owned) > len(a.assigned) {
		req.Topics = nil // unchanged
	}
	a.full = false
	return req
}

// timeOut makes an application give up its request.
func (m *fleet) timeOut(a *app) {
	waited := a.request != nil
	a.request, a.deaf, a.full = nil, false, a.full || waited
	m.cmdGiveUp(nil, []string{a.name})
}

func (m *fleet) restart(a *app, leave, classic bool) {
	m.timeOut(a)
	old := *a
	*a = app{name: a.name, run: a.run + 1, static: a.static, classic: classic, subscription: a.subscription}
	switch {
	case !leave || old.id == "":
	case old.classic:
		m.ask("",
			&kmsg.LeaveGroupRequest{Version: 5, Group: "g", Members: []kmsg.LeaveGroupRequestMember{{MemberID: old.id}}})
	case old.static:
		req := plainBeat("g", old.id, -2)
		req.InstanceID = &old.name
		m.ask("", req)
	default:
		m.ask("", plainBeat("g", old.id, -1))
	}
}

func (m *fleet) receive(client string, req kmsg.Request, resp kmsg.Response) {
	i := slices.IndexFunc(m.apps, func(a *app) bool { return a.name == client })
	if i < 0 || m.apps[i].request != req || m.apps[i].deaf {
		return
	}
	a := m.apps[i]
	a.request = nil
	switch r := resp.(type) {
	case *kmsg.ConsumerGroupHeartbeatResponse:
		m.receiveBeat(a, r)
	case *kmsg.JoinGroupResponse:
		if r.ErrorCode == 0 || r.ErrorCode == kerr.MemberIDRequired.Code {
			a.id = r.MemberID
		} else if r.ErrorCode == kerr.UnknownMemberID.Code {
			a.id = ""
		}
		if r.ErrorCode == 0 {
			a.epoch, a.sync = r.Generation, m.syncAfter(r)
		}
	case *kmsg.SyncGroupResponse:
		var assignment kmsg.ConsumerMemberAssignment
		if a.stable = r.ErrorCode == 0; a.stable && assignment.ReadFrom(r.MemberAssignment) == nil {
			a.take(assignment.Topics)
		}
	case *kmsg.HeartbeatResponse:
		a.stable = r.ErrorCode == 0 || r.ErrorCode == kerr.CoordinatorNotAvailable.Code
	}
}

func (m *fleet) receiveBeat(a *app, r *kmsg.ConsumerGroupHeartbeatResponse) {
	switch r.ErrorCode {
	case 0:
		a.epoch = r.MemberEpoch
	case kerr.CoordinatorNotAvailable.Code, kerr.UnreleasedInstanceID.Code:
		a.full = true
	case kerr.FencedMemberEpoch.Code, kerr.UnknownMemberID.Code, kerr.GroupIDNotFound.Code:
		a.epoch, a.assigned, a.owned = 0, nil, nil
	default:
		m.t.Fatalf("%s gets%s %s", a.name, either(r.ErrorCode, ""), text(r.ErrorMessage))
	}
	if r.Assignment != nil {
		var topics []kmsg.ConsumerMemberAssignmentTopic
		for _, t := range r.Assignment.Topics {
			topics = append(topics, kmsg.ConsumerMemberAssignmentTopic{Topic: m.topicNames[t.TopicID], Partitions: t.Partitions})
		}
		a.take(topics)
	}
}

// take starts to consume new partitions at once.
func (a *app) take(topics []kmsg.ConsumerMemberAssignmentTopic) {
	owned := a.owned
	a.assigned = map[Partition]bool{}
	for _, t := range topics {
		for _, number := range t.Partitions {
			a.assigned[Partition{t.Topic, number}] = true
		}
	}
	a.revoke()
	maps.Copy(a.owned, owned)
}

// syncAfter returns the SyncGroup that follows a JoinGroup. A leader deals the partitions of foo.
func (m *fleet) syncAfter(r *kmsg.JoinGroupResponse) *kmsg.SyncGroupRequest {
	req := &kmsg.SyncGroupRequest{Version: 5, Group: "g", MemberID: r.MemberID, Generation: r.Generation}
	foo, _ := m.image.TopicByName("foo")
	for i, member := range r.Members {
		t := kmsg.ConsumerMemberAssignmentTopic{Topic: "foo"}
		for number := int32(i); number < foo.NumPartitions(); number += int32(len(r.Members)) {
			t.Partitions = append(t.Partitions, number)
		}
		encoded := (&kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{t}}).AppendTo(nil)
		req.GroupAssignment = append(req.GroupAssignment,
			kmsg.SyncGroupRequestGroupAssignment{MemberID: member.MemberID, MemberAssignment: encoded})
	}
	return req
}

// owners returns who consumes each partition. It leaves out applications that the coordinator has removed, because they
// cannot commit.
func (m *fleet) owners() (map[Partition]string, error) {
	members := map[string]bool{}
	if g := m.groups.groups["g"]; g != nil {
		for id := range g.members {
			members[id] = true
		}
	}
	for _, member := range m.groups.consumerGroups()["g"].Members {
		members[member.MemberID] = true
	}
	owners := map[Partition]string{}
	for _, a := range m.apps {
		for p := range a.owned {
			if !members[a.id] {
				break
			}
			if other, taken := owners[p]; taken {
				return nil, fmt.Errorf("I30: %s and %s consume %v", other, a.name, p)
			}
			owners[p] = a.name
		}
	}
	return owners, nil
}

func (m *fleet) check() {
	if _, err := m.owners(); err != nil {
		m.t.Fatalf("%v\n%s", err, m.out.String())
	}
	m.groups.check(m.t)
	m.checkReload()
}

// end stops the faults, and checks that the group becomes stable.
func (m *fleet) end() {
	m.holding, m.refusal = false, nil
	m.completeWrites()
	for range 30 { // three session timeouts
		m.wait(5 * time.Second)
		m.cmdResolve(nil, nil)
		for _, a := range m.apps {
			a.revoke()
			m.step(a)
		}
		if _, err := m.owners(); err != nil {
			m.t.Fatalf("%v\n%s", err, m.out.String())
		}
	}
	m.check()
	g, isConsumer := m.groups.consumerGroups()["g"]
	if !isConsumer {
		if g := m.groups.groups["g"]; g.phase != stable || len(g.members) != len(m.apps) {
			m.t.Fatalf("the classic group is %s with %d members\n%s", g.phase, len(g.members), m.out.String())
		}
		return // its leader does not notice new partitions
	}
	want := 0
	for t := range m.image.Topics() {
		if t.Name() == "foo" || slices.ContainsFunc(m.apps, func(a *app) bool { return !a.classic && a.subscription > 0 }) {
			want += int(t.NumPartitions())
		}
	}
	if owners, _ := m.owners(); g.State != "Stable" || len(g.Members) != len(m.apps) || len(owners) != want {
		m.t.Fatalf("the group is %s with %d members, who consume %d of %d partitions\n%s",
			g.State, len(g.Members), len(owners), want, m.out.String())
	}
}

func TestTheModelFindsTwoOwners(t *testing.T) {
	m := newFleet(t)
	m.end()
	maps.Copy(m.apps[0].owned, m.apps[1].owned)
	if _, err := m.owners(); err == nil {
		t.Fatal("two applications consume the same partitions, and the check passes")
	}
}
