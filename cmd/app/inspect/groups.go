package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/inspect/lag"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// explainPoll is the time between two samples of [GroupMonitor.Explain].
	explainPoll = 2 * time.Second
	// groupsPerRequest limits the size of a coordinator's response.
	groupsPerRequest = 500
)

// GroupMonitor samples consumer groups. It keeps the last sample of each, so that the next one has a trend. It needs
// Describe on the groups and their topics, and Read on a topic for its lag in seconds. It is safe for concurrent use.
type GroupMonitor struct {
	cluster *Cluster
	image   func(context.Context) *fsm.Image

	// mu guards the following.
	mu sync.Mutex
	// last has the newest successful sample of each group.
	last map[string]lag.Group
	// denied has the time at which a fetch from a topic was last denied.
	denied map[string]time.Time
}

// GroupMonitor returns a monitor without samples. The function image returns the current metadata, and may be nil.
func (c *Cluster) GroupMonitor(image func(context.Context) *fsm.Image) *GroupMonitor {
	if image == nil {
		image = func(context.Context) *fsm.Image { return nil }
	}
	return &GroupMonitor{cluster: c, image: image, last: map[string]lag.Group{}, denied: map[string]time.Time{}}
}

// List samples all groups, sorted by name. It looks up the age of a record only where the lag has stood still since the
// previous sample. If only some brokers or groups fail, it warns.
func (m *GroupMonitor) List(ctx context.Context) (Result[[]lag.Group], error) {
	return m.list(ctx, func(o *lag.Offset, now time.Time) bool { return o.StillAt(now) > 0 })
}

func (m *GroupMonitor) list(ctx context.Context, only func(*lag.Offset, time.Time) bool) (r Result[[]lag.Group], err error) {
	r.Value = []lag.Group{}
	img := m.image(ctx)
	r.Warnings, err = m.cluster.WithAdminAt(ctx, img, func(ctx context.Context, a *Admin) error {
		groups, err := a.listGroups(ctx)
		if err != nil {
			return err
		}
		a.warnings = append(a.warnings, a.leaderlessWarning(ctx, img, fsm.OffsetsTopic)...)
		for chunk := range slices.Chunk(groups, groupsPerRequest) {
			a.describeGroups(ctx, chunk)
			a.readCommitted(ctx, chunk)
		}
		groups = slices.DeleteFunc(groups, func(g *lag.Group) bool { return errors.Is(g.Err, kerr.GroupIDNotFound) })
		if err := m.measure(ctx, a, groups, only); err != nil {
			return err
		}
		var failed []*lag.Group
		for _, g := range groups {
			if r.Value = append(r.Value, *g); g.Err != nil {
				failed = append(failed, g)
			}
		}
		if len(failed) > 0 {
			a.warnings = append(a.warnings, fmt.Sprintf("cannot read the lag of %d of %d groups; %q: %s",
				len(failed), len(groups), failed[0].Group, advice.KafkaMessage(failed[0].Err, "")))
		}
		m.forgetOthers(r.Value)
		return nil
	})
	return r, err
}

// leaderlessWarning warns if a partition of a coordinator's topic has no leader, because no broker lists its ids then.
// If img is nil, it asks a broker, which needs Describe on the topic.
func (a *Admin) leaderlessWarning(ctx context.Context, img *fsm.Image, topic string) []string {
	var leaders []int32
	if img == nil {
		resp, err := a.metadataOf(ctx, []string{topic})
		if err != nil {
			return []string{fmt.Sprintf("the list may be incomplete: cannot read the leaders of %s: %v", topic, err)}
		}
		leaders = leadersIn(resp)[topic].leaders
	} else if t, exists := img.TopicByName(topic); exists {
		for _, p := range t.Partitions() {
			leaders = append(leaders, p.Leader)
		}
	}
	if n := slices.Index(leaders, fsm.NoLeader); n >= 0 {
		return []string{fmt.Sprintf("the list may be incomplete: %s-%d has no leader", topic, n)}
	}
	return nil
}

// Describe samples the named groups, and returns one element for each name. It retries while a coordinator moves.
func (m *GroupMonitor) Describe(ctx context.Context, names []string) (r Result[[]lag.Group], err error) {
	r.Warnings, err = m.cluster.WithAdminAt(ctx, m.image(ctx), func(ctx context.Context, a *Admin) error {
		groups, err := a.findGroups(ctx, slices.Compact(slices.Sorted(slices.Values(names))), m.hasSamples())
		if err == nil {
			err = m.measure(ctx, a, groups, nil)
		}
		if err != nil {
			return err
		}
		for _, name := range names {
			r.Value = append(r.Value, *groups[slices.IndexFunc(groups, func(g *lag.Group) bool { return g.Group == name })])
		}
		return nil
	})
	return r, err
}

// DescribeOne is like Describe, but the error of the group is the error of the call.
func (m *GroupMonitor) DescribeOne(ctx context.Context, name string) (Result[lag.Group], error) {
	r, err := m.Describe(ctx, []string{name})
	if err != nil {
		return Result[lag.Group]{Warnings: r.Warnings}, err
	}
	return Result[lag.Group]{r.Value[0], r.Warnings}, advice.ItemError(name, r.Value[0].Err)
}

// Explain samples a group until its diagnosis is final, or until ctx is done. It calls waiting once if it needs a second
// sample. Only the first sample must succeed.
func (m *GroupMonitor) Explain(ctx context.Context, name string, waiting func()) (Result[lag.Group], error) {
	sample := func() (Result[lag.Group], error) {
		ctx, cancel := context.WithTimeout(ctx, m.cluster.cfg.Timeout)
		defer cancel()
		return m.DescribeOne(ctx, name)
	}
	r, err := sample()
	if err != nil || !r.Value.Diagnosis.Provisional {
		return r, err
	}
	waiting()
	var failed error
	for r.Value.Diagnosis.Provisional && sleep.For(ctx, explainPoll) {
		if next, err := sample(); ctx.Err() != nil {
			break // the sample may be incomplete
		} else if failed = err; err == nil {
			r = next
		}
	}
	if failed != nil {
		r.Warnings = append(r.Warnings, fmt.Sprint("the result may be stale: ", failed))
	}
	return r, nil
}

// measure completes the groups that have no error. The function only selects the partitions that need an age, unless it is nil.
func (m *GroupMonitor) measure(ctx context.Context, a *Admin, groups []*lag.Group, only func(*lag.Offset, time.Time) bool) error {
	groups = slices.DeleteFunc(slices.Clone(groups), func(g *lag.Group) bool { return g.Err != nil })
	topics, err := a.readEnds(ctx, groups)
	if err != nil {
		return err
	}
	now := time.Now()
	var wanted []*lag.Offset
	for _, g := range groups {
		g.Time = now
		g.Follow(m.Last(g.Group))
		for i := range g.Offsets {
			if o := &g.Offsets[i]; o.Behind() > 0 && o.Next == nil && (only == nil || only(o, now)) {
				wanted = append(wanted, o)
			}
		}
	}
	slices.SortStableFunc(wanted, func(a, b *lag.Offset) int {
		return cmp.Or(cmp.Compare(b.StillAt(now), a.StillAt(now)), cmp.Compare(b.Behind(), a.Behind()))
	})
	if warnings := m.readNextRecords(ctx, a, topics, wanted); only == nil {
		a.warnings = append(a.warnings, warnings...)
	}
	for _, g := range groups {
		g.Diagnose()
		m.keep(*g)
	}
	return nil
}

// Last returns the newest successful sample of a group, or the zero Group.
func (m *GroupMonitor) Last(name string) lag.Group {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last[name]
}

func (m *GroupMonitor) hasSamples() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.last) > 0
}

func (m *GroupMonitor) keep(g lag.Group) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !g.Time.Before(m.last[g.Group].Time) {
		m.last[g.Group] = g
	}
}

// forgetOthers drops the samples of deleted groups. A group is also missing from a list while its coordinator moves, so
// its sample stays for a minute.
func (m *GroupMonitor) forgetOthers(listed []lag.Group) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.last, func(name string, g lag.Group) bool {
		_, found := slices.BinarySearchFunc(listed, name, func(g lag.Group, name string) int { return cmp.Compare(g.Group, name) })
		return !found && time.Since(g.Time) > time.Minute
	})
}
