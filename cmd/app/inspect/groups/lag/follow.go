package lag

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/text/human"
)

const (
	// commitInterval is the default of auto.commit.interval.ms. A healthy lag swings by the records of one interval.
	commitInterval = 5 * time.Second
	// Patience is the time in which a healthy consumer commits, and a healthy rebalance ends.
	Patience = 2 * commitInterval
	// trendWindow is the span of the samples that a trend uses.
	trendWindow = time.Minute
	// storyMax is the number of events that a group keeps.
	storyMax = 12
)

// Direction is the way in which the lag changes.
type Direction string

// The directions.
const (
	Growing   Direction = "growing"
	Steady    Direction = "steady"
	Shrinking Direction = "shrinking"
)

// Trend compares a sample with the one that is Seconds older. The rates are in records per second.
type Trend struct {
	Direction Direction `json:"direction"`
	Seconds   float64   `json:"seconds"`
	Written   float64   `json:"written_per_second"`
	Committed float64   `json:"committed_per_second"`
}

// String returns for example "growing by 12/s".
func (t Trend) String() string {
	if t.Direction == Steady {
		return string(Steady)
	}
	return fmt.Sprintf("%s by %s/s", t.Direction, human.Rate(math.Abs(t.Written-t.Committed)))
}

// Event is a change that a sample has shown. It happened between that sample and the previous one.
type Event struct {
	Time time.Time `json:"time"`
	Text string    `json:"text"`
}

// total counts records since the first sample. It adds up differences, because the sums of the offsets jump when a
// partition is added or goes offline.
type total struct {
	time               time.Time
	written, committed int64
	// waiting is the lag of the partitions that have a record to read.
	waiting int64
}

// CompareOffsets orders by topic and partition.
func CompareOffsets(a, b Offset) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// Follow sets the owners, the lags and the trend. For the first sample of a group, the previous one is the zero Group.
func (g *Group) Follow(previous Group) {
	g.setOwners()
	now := total{time: g.Time}
	if n := len(previous.totals); n > 0 {
		now.written, now.committed = previous.totals[n-1].written, previous.totals[n-1].committed
	}
	for i := range g.Offsets {
		o, before := &g.Offsets[i], Offset{}
		if j, found := slices.BinarySearchFunc(previous.Offsets, *o, CompareOffsets); found {
			before = previous.Offsets[j]
		}
		o.follow(before, g.Time)
		g.Lag = addLag(g.Lag, *o)
		g.Omitted.add(*o)
		if o.Lag != nil && before.Lag != nil && o.consumed {
			now.written += *o.End - *before.End
			now.committed += *o.Committed - *before.Committed
		}
		if o.waits() {
			now.waiting += o.Behind()
		}
	}
	g.setMemberLags()
	g.followTrend(previous.totals, now)
	g.stateSince = g.Time
	if previous.State == g.State {
		g.stateSince = previous.stateSince
	}
	if previous.State != "" {
		g.followStory(previous)
	}
}

func (g *Group) setOwners() {
	subscribed := g.Subscribed()
	for i, m := range g.Members {
		for topic, numbers := range m.Assignment {
			for _, n := range numbers {
				if j, found := slices.BinarySearchFunc(g.Offsets, Offset{Topic: topic, Partition: n}, CompareOffsets); found {
					g.Offsets[j].Member = &g.Members[i].ID
				}
			}
		}
	}
	for i := range g.Offsets {
		g.Offsets[i].consumed = g.State != stateStable || subscribed[g.Offsets[i].Topic]
	}
}

func (g *Group) setMemberLags() {
	members := map[*string]*Member{}
	for i := range g.Members {
		members[&g.Members[i].ID] = &g.Members[i]
	}
	for _, o := range g.Offsets {
		if m := members[o.Member]; m != nil {
			m.Lag = addLag(m.Lag, o)
			m.Omitted.add(o)
		}
	}
}

func (o *Offset) follow(before Offset, now time.Time) {
	if o.Committed == nil {
		return
	}
	if o.End != nil {
		o.Lag = new(*o.End - *o.Committed)
	}
	same := before.Committed != nil && *before.Committed == *o.Committed
	if o.committedAt = before.committedAt; before.Topic != "" && !same {
		o.committedAt = now
	}
	o.moved = before.moved || !o.committedAt.IsZero() || o.Lag != nil && *o.Lag <= 0
	if o.Behind() == 0 {
		return
	}
	o.stillSince = now
	if !same || before.stillSince.IsZero() {
		return
	}
	// The record stays the next one unless retention has deleted it, or its transaction has ended.
	r, unchanged := before.Next, *o.End == *before.End && o.Stable == before.Stable
	if r != nil && r.Offset >= o.Start &&
		(unchanged || !r.Time.IsZero() && (r.Offset < before.Stable || o.Stable == before.Stable)) {
		o.Next = r
	}
	// The wait starts now if the partition had nothing to read, had no owner, or was blocked by a transaction.
	if before.waits() && (before.Member != nil || o.Member == nil) && (!before.isHeld() || o.isHeld()) ||
		unchanged && !before.waits() {
		o.stillSince = before.stillSince
	} else {
		o.moved = true
	}
}

// isHeld reports whether the next record is behind the start of an open transaction.
func (o Offset) isHeld() bool {
	next := *o.Committed + 1 // skips a marker
	if o.Next != nil {
		next = o.Next.Offset
	}
	return o.Stable < *o.End && next >= o.Stable && *o.Committed <= o.Stable
}

func (g *Group) followTrend(earlier []total, now total) {
	for len(earlier) > 1 && now.time.Sub(earlier[1].time) >= trendWindow {
		earlier = earlier[1:]
	}
	g.totals = append(slices.Clone(earlier), now)
	first := g.totals[0]
	span := now.time.Sub(first.time).Seconds()
	if span < Patience.Seconds() || g.Lag == nil {
		return
	}
	written, committed := float64(max(now.written-first.written, 0)), float64(max(now.committed-first.committed, 0))
	g.Trend = &Trend{Direction: Steady, Seconds: round(span), Written: round(written / span), Committed: round(committed / span)}
	switch swing := written / span * commitInterval.Seconds(); {
	case written-committed > swing:
		g.Trend.Direction = Growing
	case committed-written > swing:
		g.Trend.Direction = Shrinking
	}
}

func round(x float64) float64 { return math.Round(x*1000) / 1000 }

func (g *Group) followStory(previous Group) {
	g.Story = previous.Story
	if names := missing(previous.Members, g.Members); len(names) > 0 {
		g.tell("%s left", human.List(names))
	}
	if names := missing(g.Members, previous.Members); len(names) > 0 {
		g.tell("%s joined", human.List(names))
	}
	if g.State != previous.State {
		g.tell("the state changed from %s to %s", previous.State, g.State)
	}
	if g.Coordinator != previous.Coordinator {
		g.tell("the coordinator moved from broker %d to broker %d", previous.Coordinator, g.Coordinator)
	}
}

func (g *Group) tell(format string, args ...any) {
	g.Story = append(slices.Clone(g.Story[max(len(g.Story)+1-storyMax, 0):]), Event{g.Time, fmt.Sprintf(format, args...)})
}

// missing returns the names of the members that others lacks.
func missing(members, others []Member) (names []string) {
	ids := make(map[string]bool, len(others))
	for _, m := range others {
		ids[m.ID] = true
	}
	for _, m := range members {
		if !ids[m.ID] {
			names = append(names, m.name())
		}
	}
	return names
}
