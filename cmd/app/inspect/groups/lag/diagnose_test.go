package lag

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

var begin = time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)

// flow is a partition with 10 records a second. It has had 1,000 of them at second 0.
type flow struct {
	// committed returns the committed offset at a second.
	committed func(second int64) int64
	// change alters the sample. It may be nil.
	change func(g *Group, second int64)
	// denied reports whether records cannot be read.
	denied bool
}

func every(interval int64) func(int64) int64 {
	return func(s int64) int64 { return 1000 + s/interval*interval*10 }
}

func at(offset int64) func(int64) int64 { return func(int64) int64 { return offset } }

// samples returns a sample for every second second. Member a reads the flow in orders-0, and b has no lag in orders-1.
func (f flow) samples(until int64) (list []Group) {
	var previous Group
	for s := int64(0); s <= until; s += 2 {
		end := 1000 + 10*s
		g := Group{
			Group: "billing", Time: begin.Add(time.Duration(s) * time.Second),
			Type: TypeClassic, State: stateStable, ProtocolType: TypeConsumer,
		}
		for i, id := range []string{"a", "b"} {
			g.Members = append(g.Members,
				Member{ID: id, Host: "h", Topics: []string{"orders"}, Assignment: Assignment{"orders": {int32(i)}}})
		}
		g.Offsets = []Offset{
			{Topic: "orders", Committed: new(f.committed(s)), End: &end, Stable: end},
			{Topic: "orders", Partition: 1, Committed: new(int64(7)), End: new(int64(7)), Stable: 7},
		}
		if f.change != nil {
			f.change(&g, s)
		}
		g.Follow(previous)
		if o := &g.Offsets[0]; o.Behind() > 0 && o.Next == nil && !f.denied {
			next := max(*o.Committed, o.Start)
			o.Next = &Record{next, begin.Add(time.Duration(next-1000) * 100 * time.Millisecond)}
		}
		g.Diagnose()
		list, previous = append(list, g), g
	}
	return list
}

func modern(state string, targetOfA ...int32) func(*Group, int64) {
	return func(g *Group, _ int64) {
		g.Type, g.State, g.Epoch, g.AssignmentEpoch = TypeConsumer, state, new(int32(5)), new(int32(5))
		g.Members[0].Target, g.Members[1].Target = Assignment{"orders": targetOfA}, g.Members[1].Assignment
	}
}

func empty(protocolType string) func(*Group, int64) {
	return func(g *Group, _ int64) { g.State, g.Members, g.ProtocolType = StateEmpty, nil, protocolType }
}

// Each case checks the first diagnosis that is not provisional, as `skiff explain group` does.
func TestFirstFinalDiagnosis(t *testing.T) {
	for name, c := range map[string]struct {
		flow
		second  int
		want    Condition
		problem bool
		text    string
	}{
		"no lag":     {flow{committed: every(5)}, 0, Healthy, false, "0 records"},
		"old record": {flow{committed: at(100)}, 10, Stuck, true, "member a on h has committed nothing for at least 10s, and records wait in orders-0"},
		"one partition": {flow{committed: at(100), change: func(g *Group, s int64) {
			g.Members[0].Assignment["orders"], g.Members[1].Assignment = []int32{0, 1}, nil
			g.Offsets[1].Committed, g.Offsets[1].End = &s, &s
		}}, 10, Stuck, true, "has not committed orders-0 for at least 10s, but has committed other partitions"},
		"the next record":    {flow{committed: at(100)}, 10, Stuck, true, "skiff topic consume orders --partition 0 --from 100 -n 1"},
		"just stopped":       {flow{committed: at(880)}, 34, Stuck, true, "growing by 10/s"},
		"stuck without Read": {flow{committed: at(100), denied: true}, 46, Stuck, true, "member a on h"},
		"slow": {flow{
			committed: func(s int64) int64 { return 100 + 2*s },
		}, 10, Slow, true, "commits 2 records a second, and producers write 10; member a on h has 100% of the lag"},
		"slow without Read": {flow{committed: func(s int64) int64 { return 100 + 2*s }, denied: true}, 10, Slow, true, "cannot share its only partition"},
		"catching up":       {flow{committed: func(s int64) int64 { return 30 * s }}, 10, CatchingUp, false, "the lag is gone in 40s"},
		"no members":        {flow{committed: at(100), change: empty("consumer")}, 0, WithoutMembers, true, "skiff group delete billing"},
		"only commits":      {flow{committed: func(s int64) int64 { return every(5)(s) - 20 }, change: empty("")}, 6, Healthy, false, ""},
		"revoking":          {flow{committed: every(5), change: modern("Reconciling")}, 10, Rebalancing, true, "waits for member a on h to give up orders-0"},
		"silent member":     {flow{committed: every(5), change: modern("Reconciling", 0, 2)}, 46, Rebalancing, true, "a heartbeat from member a on h"},
		"no memory":         {flow{committed: every(5), change: modern(stateAssigning, 0)}, 10, Rebalancing, true, "skiff_broker_group_member_bytes"},
		"classic rebalance": {flow{committed: every(5), change: func(g *Group, _ int64) {
			g.State = statePreparing
		}}, 10, Rebalancing, true, "2 members; the coordinator waits for some to join again"},
		"unowned": {flow{committed: at(100), change: func(g *Group, _ int64) {
			g.Members[0].Assignment = nil
		}}, 10, Stuck, true, "no member owns orders-0"},
		"transaction":       {flow{committed: at(100), change: func(g *Group, _ int64) { g.Offsets[0].Stable = 100 }}, 10, Stuck, true, "an open transaction blocks"},
		"later transaction": {flow{committed: at(100), change: func(g *Group, _ int64) { g.Offsets[0].Stable = 500 }}, 10, Stuck, true, "member a on h"},
		"deleted": {flow{committed: at(100), change: func(g *Group, _ int64) {
			g.Offsets[0].Start = 990
		}}, 0, OutOfRange, true, "orders-0 starts at offset 990"},
		"beyond the end": {flow{committed: at(5000)}, 0, OutOfRange, true, "the lag is 0 records"},
		"never commits": {flow{committed: at(0), change: func(g *Group, _ int64) { g.Offsets[0].Committed, g.Offsets[0].Uncommitted = nil, 1000 }},
			10, WithoutCommits, true, "and 1,000 in 1 partition without a commit"},
		"silent leader": {flow{committed: at(100), change: func(g *Group, _ int64) {
			g.Offsets[0].End = nil
		}}, 0, Unknown, true, "and an unknown number in 1 unavailable partition"},
		"offline": {flow{committed: at(100), change: func(g *Group, _ int64) { g.Offsets[0].End, g.Offsets[0].Offline = nil, true }},
			0, Stuck, true, "skiff explain orders-0"},
	} {
		list := c.samples(60)
		i := slices.IndexFunc(list, func(g Group) bool { return !g.Diagnosis.Provisional })
		if i < 0 {
			t.Errorf("%s: still provisional: %+v", name, list[len(list)-1].Diagnosis)
			continue
		}
		d, text := list[i].Diagnosis, fmt.Sprint(list[i].Explanation())
		if 2*i != c.second || d.Condition != c.want || d.Problem != c.problem || !strings.Contains(text, c.text) {
			t.Errorf("%s: got %s (problem: %t) at second %d, want %s (%t) at %d with %q\n%s",
				name, d.Condition, d.Problem, 2*i, c.want, c.problem, c.second, c.text, text)
		}
	}
}

func TestHealthyGroupsAreNeverAProblem(t *testing.T) {
	idle := func(g *Group, _ int64) { g.Offsets[0].End, g.Offsets[0].Stable = new(int64(1001)), 1001 }
	for name, f := range map[string]flow{
		"auto commit":           {committed: every(5)},
		"Kafka Streams":         {committed: every(30)},
		"Streams, without Read": {committed: every(30), denied: true},
		"a marker":              {committed: at(1000), change: idle, denied: true},
		"aborted records": {committed: at(900), change: func(g *Group, s int64) {
			idle(g, s)
			g.Offsets[0].Next = &Record{Offset: 1001}
		}},
		"a topic that it has left": {committed: at(100), change: func(g *Group, _ int64) { g.Offsets[0].Topic = "old" }},
		"a short rebalance": {committed: every(5), change: func(g *Group, s int64) {
			if s%60 > 52 {
				g.State = statePreparing
			}
		}},
	} {
		for _, g := range f.samples(300) {
			if g.Diagnosis.Problem {
				t.Errorf("%s at %s: %v", name, g.Time.Sub(begin), g.Explanation())
				break
			}
		}
	}
}

func TestLagThatSwingsWithTheCommitsIsSteady(t *testing.T) {
	for _, g := range (flow{committed: every(5)}).samples(200)[5:] {
		if g.Trend.Direction != Steady || g.Trend.Written != 10 || g.Trend.Seconds > 60 {
			t.Fatalf("at %s: %+v", g.Time.Sub(begin), *g.Trend)
		}
	}
}

func TestUnknownIsNotZero(t *testing.T) {
	g := flow{committed: at(100), denied: true, change: func(g *Group, _ int64) {
		g.Offsets = append(g.Offsets, Offset{Topic: "orders", Partition: 2, End: new(int64(9))},
			Offset{Topic: "orders", Partition: 3, Committed: new(int64(9))})
	}}.samples(0)[0]
	if *g.Lag != 900 || g.LagSeconds != nil || g.Offsets[0].LagSeconds != nil ||
		*g.Offsets[1].LagSeconds != 0 || g.Offsets[2].Lag != nil || g.Offsets[3].Lag != nil {
		t.Errorf("got %+v", g)
	}
}

func TestStoryHasTheLastChanges(t *testing.T) {
	list := flow{committed: every(5), change: func(g *Group, s int64) { g.Members[1].ID = fmt.Sprint("b", s) }}.samples(100)
	if story := list[50].Story; len(story) != storyMax || story[storyMax-2].Text != "member b98 on h left" ||
		story[storyMax-1].Text != "member b100 on h joined" {
		t.Errorf("got %v", story)
	}
	if story := list[1].Story; len(story) != 2 || story[0].Text != "member b0 on h left" {
		t.Errorf("a later sample has changed an earlier one: %v", story)
	}
}

func TestIfOneLeaves(t *testing.T) {
	for want, change := range map[string]func(*Group, int64){
		"assignor range is not cooperative": func(g *Group, _ int64) { g.Protocol = "range" },
		"the other members keep reading":    modern(stateStable, 0),
		"a static member keeps":             func(g *Group, _ int64) { g.Members[0].Instance = new("a") },
		"only one member subscribes to x":   func(g *Group, _ int64) { g.Members[0].Topics = []string{"orders", "x"} },
		"stops reading until":               func(g *Group, _ int64) { g.Members = g.Members[:1] },
	} {
		got := fmt.Sprint(flow{committed: every(5), change: change}.samples(0)[0].IfOneLeaves())
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want %q", got, want)
		}
	}
}

func TestCommandQuotesTheGroup(t *testing.T) {
	for name, want := range map[string]string{
		"a/b":     "skiff group describe a/b --watch",
		"it's $x": `skiff group describe 'it'\''s $x' --watch`,
		"--help":  "skiff group describe --watch -- --help",
		"a\n\xff": `skiff group describe $'a\x0a\xff' --watch`,
	} {
		if got := (Group{Group: name}).Command("group describe", "--watch").String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
