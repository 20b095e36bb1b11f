package state

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// beat sends a heartbeat. It returns nil if the heartbeat waits.
func (w *world) beat(req *consumer.Heartbeat) (resp *kmsg.ConsumerGroupHeartbeatResponse) {
	w.heard = func(_ string, asked kmsg.Request, r kmsg.Response) {
		if asked == req {
			resp = r.(*kmsg.ConsumerGroupHeartbeatResponse)
		}
	}
	w.ask(req.MemberID, req)
	return resp
}

// largeGroup returns a world whose group g has this many members, each with two partitions.
func largeGroup(t tester, members int) *world {
	w := newWorld(t)
	w.setTopic("foo", int32(2*members))
	for round := range 3 { // a member that joins again has revoked its partitions
		for i := range members {
			w.beat(joinBeat("g", fmt.Sprint("m", i)))
		}
		w.wait(time.Duration(1+round) * time.Second)
	}
	if state := w.groups.groups["g"].consumer.State(); state != "Stable" {
		t.Fatalf("the group is %s", state)
	}
	return w
}

// Allocations stand in for time, which is too noisy to compare. BenchmarkConsumerHeartbeat measures it.
func TestTheCostOfAHeartbeatDoesNotGrowWithTheGroup(t *testing.T) {
	allocations := func(members int) (idle, writing float64) {
		w := largeGroup(t, members)
		idle = testing.AllocsPerRun(20, func() {
			w.groups.Handle(w.now,
				&machine.Call{Request: plainBeat("g", "m1", w.generations["m1"]), ClientID: "m1", Host: "/10.0.0.1"})
		})
		req := plainBeat("g", "m1", w.generations["m1"])
		writing = testing.AllocsPerRun(20, func() {
			req.RebalanceTimeoutMillis += 1000
			write := w.groups.Handle(w.now, &machine.Call{Request: req, ClientID: "m1", Host: "/10.0.0.1"}).Writes[0]
			w.groups.CompleteWrite(w.now, write, machine.Outcome{InLog: true})
		})
		return idle, writing
	}
	idleSmall, writingSmall := allocations(5)
	if idle, writing := allocations(1000); idle > idleSmall || writing > writingSmall {
		t.Fatalf("a heartbeat allocates %v times, or %v with a write; with 5 members it is %v and %v",
			idle, writing, idleSmall, writingSmall)
	}
}

func BenchmarkConsumerHeartbeat(b *testing.B) {
	for _, members := range []int{10, 1000, 4000} {
		b.Run(fmt.Sprint(members), func(b *testing.B) {
			w := largeGroup(b, members)
			c := &machine.Call{Request: plainBeat("g", "m1", w.generations["m1"]), ClientID: "m1", Host: "/10.0.0.1"}
			for b.Loop() {
				w.groups.Handle(w.now, c)
			}
		})
	}
}

// limited is a Budget with a limit for each host.
type limited struct {
	ledger
	bytesMax *int
}

func (l limited) Allows(o Owner, bytes int) bool { return l.of(o.Host)+bytes <= *l.bytesMax }

func TestConsumersCountAgainstTheBudget(t *testing.T) {
	w := newWorld(t)
	w.setTopic("foo", 1)
	w.setTopic("large", 1000)
	budget := limited{ledger{}, new(3 * consumer.MemberOverhead)}
	w.groups = New(w.limits, budget, rand.New(rand.NewPCG(1, 2)))
	w.groups.Loaded(w.now, w.image)
	expect := func(what string, req *consumer.Heartbeat, want *kerr.Error) {
		t.Helper()
		if resp := w.beat(req); resp == nil || kerr.TypedErrorForCode(resp.ErrorCode) != want {
			t.Fatalf("%s gets %+v, want %v", what, resp, want)
		}
	}
	large := joinBeat("g", "a")
	large.SubscribedTopicNames = []string{"large"}
	expect("a member with many partitions", large, kerr.CoordinatorNotAvailable)
	expect("the first member", joinBeat("g", "a"), nil)
	expect("the second member", joinBeat("g", "b"), nil)
	expect("the third member", joinBeat("other", "c"), kerr.CoordinatorNotAvailable)
	expect("a member that does not grow", joinBeat("g", "a"), nil)

	regex := plainBeat("g", "a", w.generations["a"])
	regex.SubscribedTopicRegex = new("l.*")
	expect("a regular expression", regex, nil)
	if w.cmdResolve(nil, nil); w.groups.groups["g"].consumer.Subscribes("large") {
		t.Fatal("a regular expression has added partitions beyond the budget")
	}

	w.holding = true
	w.beat(plainBeat("g", "b", -1))
	expect("a call that would have to wait", plainBeat("g", "a", -1), kerr.CoordinatorNotAvailable)
	*budget.bytesMax *= 2
	before := budget.of("/10.0.0.1")
	if w.beat(plainBeat("g", "a", -1)) != nil || budget.of("/10.0.0.1") <= before {
		t.Fatal("a waiting call does not count")
	}
	if w.groups.Release(); len(budget.ledger) > 0 {
		t.Fatalf("the budget has %v after Release", budget.ledger)
	}
}

// The budget has room for each group when it subscribes, because no group has its target yet.
func TestALateTargetCountsAgainstTheBudget(t *testing.T) {
	w := newWorld(t)
	w.setTopic("large", 1000)
	budget := limited{ledger{}, new(200 << 10)}
	w.groups = New(w.limits, budget, rand.New(rand.NewPCG(1, 2)))
	w.groups.Loaded(w.now, w.image)
	const groups = 10
	for i := range groups {
		w.beat(regexBeat(fmt.Sprint("g", i), "a", "l.*"))
		w.cmdResolve(nil, nil)
	}
	assigned := func() (n int) {
		for i := range groups {
			n += len(w.beat(regexBeat(fmt.Sprint("g", i), "a", "l.*")).Assignment.Topics)
		}
		return n
	}
	if n := assigned(); n == 0 || budget.of("/10.0.0.1") > *budget.bytesMax {
		t.Fatalf("%d groups have their partitions, and the budget has %v", n, budget.ledger)
	}
	if *budget.bytesMax *= groups; assigned() != groups {
		t.Fatal("a group has no partitions although the budget has room")
	}
}

func TestAGroupRebalancesWhileTheBudgetIsExhausted(t *testing.T) {
	w := largeGroup(t, 2)
	w.groups.budget = limited{w.groups.budget.(ledger), new(0)}
	w.beat(plainBeat("g", "m1", -1))
	if a := w.beat(plainBeat("g", "m0", w.generations["m0"])).Assignment; a == nil || len(a.Topics[0].Partitions) != 4 {
		t.Fatalf("the last member gets %+v", a)
	}
}

// The assignor's input repeats the topics of a regular expression for each distinct subscription.
func TestTheInputOfTheAssignorCountsAgainstTheBudget(t *testing.T) {
	w := newWorld(t)
	for i := range 250 {
		w.setTopic(fmt.Sprint("t", i), 1)
	}
	for i := range 50 {
		req := regexBeat("g", fmt.Sprint("m", i), "t.*")
		req.SubscribedTopicNames = []string{req.MemberID}
		w.beat(req)
	}
	w.cmdResolve(nil, nil)
	w.groups.budget = limited{w.groups.budget.(ledger), new(300 << 10)}
	w.wait(time.Second)
	w.beat(plainBeat("g", "m49", w.generations["m49"]))
	if state := w.groups.groups["g"].consumer.State(); state != "Assigning" {
		t.Fatalf("the group is %s", state)
	}
}

// regexBeat returns the heartbeat with which a member joins and subscribes to a regular expression.
func regexBeat(group, id, regex string) *consumer.Heartbeat {
	req := joinBeat(group, id)
	req.SubscribedTopicNames, req.SubscribedTopicRegex = nil, &regex
	return req
}

func TestAJobEndsWithItsShard(t *testing.T) {
	w := newWorld(t)
	w.setTopic("bar", 1)
	w.setTopic("foo", 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var asked []string
	req := regexBeat("g", "a", "f.*")
	req.MayDescribe = func(topic string) bool {
		asked = append(asked, topic)
		cancel()
		return false
	}
	w.beat(req)
	if w.jobs[0].(*consumer.Job).Run(ctx); !slices.Equal(asked, []string{"bar"}) {
		t.Fatalf("the job has checked the rights to %q, want only the first topic", asked)
	}
}

func TestOffsetsStayUntilARegularExpressionIsResolved(t *testing.T) {
	w := newWorld(t)
	w.setTopic("foo", 1)
	w.beat(regexBeat("g", "a", "f.*"))
	g, old := w.groups.groups["g"], Offset{CommittedMs: w.now.Add(-w.limits.OffsetRetention).UnixMilli(), ExpiresMs: -1}
	foo, bar := Partition{"foo", 0}, Partition{"bar", 0}
	g.offsets[foo], g.offsets[bar] = old, old
	if w.groups.expired(g, foo) {
		t.Fatal("an offset expires before the group knows its topics")
	}
	if w.cmdResolve(nil, nil); w.groups.expired(g, foo) || !w.groups.expired(g, bar) {
		t.Fatal("exactly the offset of the other topic must expire")
	}
}

// After a failover, all sessions end at the same time. One write for all members could be too large for the log.
func TestManyMembersExpireInSeveralWrites(t *testing.T) {
	w := newWorld(t)
	for i := range 200 {
		w.beat(regexBeat("g", fmt.Sprint("m", i), fmt.Sprint(strings.Repeat("x", 8000), i)))
		w.jobs[0].(*consumer.Job).Run(t.Context())
		w.act(w.groups.CompleteJob(w.now, w.jobs[0]))
		w.jobs = nil
	}
	now := w.now.Add(time.Minute)
	for e := w.groups.Tick(now); len(e.Writes) > 0; e = w.groups.CompleteWrite(now,
		e.Writes[0], machine.Outcome{InLog: true}) {
		size := 0
		for _, r := range e.Writes[0].Records {
			size += len(r.Key) + len(r.Value)
		}
		if size > 1<<20 {
			t.Fatalf("a write has %d bytes", size)
		}
	}
	if g := w.groups.groups["g"]; g != nil && !g.isEmpty() {
		t.Fatal("the group still has members")
	}
}

func TestOversizedHeartbeatsAreRefused(t *testing.T) {
	w := newWorld(t)
	for name, c := range map[string]struct {
		change func(*consumer.Heartbeat)
		want   *kerr.Error
	}{
		"member id": {func(h *consumer.Heartbeat) { h.MemberID = strings.Repeat("x", 1<<15) }, kerr.InvalidRequest},
		"topics":    {func(h *consumer.Heartbeat) { h.SubscribedTopicNames = []string{strings.Repeat("x", 5<<20)} }, kerr.InvalidRequest},
		"regex": {func(h *consumer.Heartbeat) {
			h.SubscribedTopicRegex = new(strings.Repeat("x", 9<<10))
		}, kerr.InvalidRegularExpression},
		"ranges": {func(h *consumer.Heartbeat) {
			h.SubscribedTopicRegex = new("(?i)" + strings.Repeat("[B-\U0001e942]", 1000))
		}, kerr.InvalidRegularExpression},
		"escapes": {func(h *consumer.Heartbeat) {
			h.SubscribedTopicRegex = new(strings.Repeat(`\pL\PL\x{100}`, 3))
		}, kerr.InvalidRegularExpression},
		"repeats": {func(h *consumer.Heartbeat) {
			h.SubscribedTopicRegex = new(strings.Repeat("x{1000}", 17))
		}, kerr.InvalidRegularExpression},
	} {
		req := joinBeat("g", "a")
		c.change(req)
		if resp := w.beat(req); resp.ErrorCode != c.want.Code || len(w.groups.groups) > 0 {
			t.Errorf("%s: %+v", name, resp)
		}
	}
}

// Every record repeats the group id. Without a limit, a write for all members could exceed a record batch.
func TestLongIDsLimitAGroup(t *testing.T) {
	w := newWorld(t)
	id := strings.Repeat("g", 1<<15-1)
	for i := range 100 {
		if resp := w.beat(joinBeat(id, fmt.Sprint("m", i))); resp.ErrorCode != 0 {
			if resp.ErrorCode != kerr.GroupMaxSizeReached.Code || i != 85 {
				t.Fatalf("member %d gets %+v", i, resp)
			}
			return
		}
	}
	t.Fatal("the group has no limit")
}

// A malformed record is skipped during loading. Whichever one it is, the members must get all partitions again.
func TestAGroupRecoversFromAnyMissingRecord(t *testing.T) {
	whole := newFleet(t)
	whole.end()
	for _, missing := range whole.log {
		m := newFleet(t)
		m.log = slices.DeleteFunc(slices.Clone(whole.log), func(r machine.Stored) bool { return string(r.Key) == string(missing.Key) })
		m.world.restart()
		m.end()
	}
}

func TestCountsFollowTheGroups(t *testing.T) {
	w := newWorld(t)
	var sum consumer.Counts
	w.groups.limits.Consumer.Count = func(c consumer.Counts) {
		sum = consumer.Counts{Groups: sum.Groups + c.Groups, Members: sum.Members +
			c.Members, Assignments: sum.Assignments + c.Assignments, Expired: sum.Expired + c.Expired}
	}
	w.beat(joinBeat("g", "a"))
	w.wait(30 * time.Second)
	w.beat(joinBeat("g", "b"))
	w.wait(30 * time.Second)
	if want := (consumer.Counts{Groups: 1, Members: 1, Assignments: 2, Expired: 1}); sum != want {
		t.Fatalf("got %+v, want %+v", sum, want)
	}
	if w.groups.Release(); sum.Groups != 0 || sum.Members != 0 {
		t.Fatalf("%+v is left after Release", sum)
	}
}

// A static member that restarts with the same profile can still grow, by its member id.
func TestTheNewIDOfAStaticMemberCountsAgainstTheBudget(t *testing.T) {
	w := newWorld(t)
	budget := limited{ledger{}, new(3 * consumer.MemberOverhead)}
	w.groups = New(w.limits, budget, rand.New(rand.NewPCG(1, 2)))
	w.groups.Loaded(w.now, w.image)
	join := func(id string) *kerr.Error {
		req, code := joinBeat("g", id), int16(0)
		req.InstanceID = new("i")
		w.heard = func(_ string, _ kmsg.Request, r kmsg.Response) {
			code = r.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode
		}
		w.ask("client", req)
		return kerr.TypedErrorForCode(code)
	}
	if err := join("a"); err != nil {
		t.Fatal(err)
	}
	away := plainBeat("g", "a", -2)
	away.InstanceID = new("i")
	w.beat(away)
	if err := join(strings.Repeat("x", 1<<15-1)); err != kerr.CoordinatorNotAvailable {
		t.Fatalf("a long id gets %v, and the budget has %v of %d", err, budget.ledger, *budget.bytesMax)
	}
	*budget.bytesMax = 0
	if err := join("b"); err != nil {
		t.Fatalf("an id of the same length gets %v", err)
	}
}
