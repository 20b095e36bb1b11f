package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
)

const (
	// assignedMax is the number of partitions that the row of a member names.
	assignedMax = 24
	// agesPauseMax is the time that a group with many lagging partitions adds between two samples.
	agesPauseMax = 10 * time.Second
)

type groupDetails struct {
	lag.Group
	Missing  error
	Warnings []string
	Verdict  verdict
	Chart    chart
	Since    time.Time
	// MostLag is the largest lag of a partition.
	MostLag                     int64
	Partitions                  []lagRow
	MemberRows                  []memberRow
	PartitionPager, MemberPager pager
	Commands                    []command
	// OffsetsPartition stores the group. It is -1 without the metadata.
	OffsetsPartition int32
	CoordinatorWhy   []past.Event
}

type lagRow struct {
	lag.Offset
	Owner lag.Member
}

// Age formats the lag in seconds.
func (o lagRow) Age() string { return age(o.LagSeconds) }

// Age formats the lag in seconds.
func (p *groupDetails) Age() string { return age(p.LagSeconds) }

func age(seconds *float64) string {
	if seconds == nil {
		return ""
	}
	return human.Seconds(*seconds)
}

type memberRow struct {
	lag.Member
	Assigned []assignedTopic
	// More is the number of partitions that Assigned leaves out.
	More int
	// Moving is set if the target differs from the assignment.
	Moving bool
}

type assignedTopic struct {
	Topic      string
	Partitions []int32
}

func (c *Console) groupPage(r *request) (*view, error) {
	name := r.name("group")
	got := fetch(r, name, groupMaxAge(c.lag.monitor.Last(name)), func(ctx context.Context) (inspect.Result[lag.Group], error) {
		return c.lag.monitor.DescribeOne(ctx, name)
	})()
	if errors.Is(got.Err, kerr.GroupIDNotFound) {
		return nil, notFound("the page Groups lists the existing ones; a group exists after a consumer has joined it or committed an offset", "there is no group %q", name)
	}
	if r.wantsJSON() {
		return &view{JSON: []lag.Group{got.Value.Value}}, got.Err
	}
	p := &groupDetails{Group: got.Value.Value, Missing: got.Err, Warnings: got.Value.Warnings, OffsetsPartition: -1}
	p.Group.Group = name
	if got.OK() {
		v := past.VerdictOf(p.Finding())
		if r.moment != nil {
			v = v.With(slices.DeleteFunc(c.past.Facts(r.moment).AboutGroup(name, p.Coordinator), func(f *finding.Finding) bool { return f.Kind == finding.Unchecked }))
		}
		p.Verdict, p.Commands = verdictFrom(v), groupCommands(p.Group)
		p.addPartitions(r)
		p.addMembers(r)
	}
	if !r.Past {
		if p.Chart = c.lag.chart(name); len(p.Chart.Times) > 0 {
			p.Since = time.Unix(p.Chart.Times[0], 0)
		}
	}
	if r.Image != nil {
		if t, ok := r.Image.TopicByName(fsm.OffsetsTopic); ok {
			p.OffsetsPartition = group.PartitionOf(name, t.NumPartitions())
			p.CoordinatorWhy = r.moment.Why(past.Partition(fsm.OffsetsTopic, p.OffsetsPartition), whyMax/2)
		}
	}
	return &view{Title: name, Data: p}, nil
}

// groupMaxAge gives more time to a lagging partition, because its lag in seconds costs a record batch.
func groupMaxAge(last lag.Group) time.Duration {
	var ages time.Duration
	for _, o := range last.Offsets {
		if o.Behind() > 0 {
			ages += 100 * time.Millisecond
		}
	}
	return measureAge(len(last.Offsets)+len(last.Members)) + min(ages, agesPauseMax)
}

func groupCommands(g lag.Group) []command {
	return []command{
		{"Read the last hour again", g.Command("group reset", "--to-time 1h --dry-run")},
		{"Skip all waiting records", g.Command("group reset", "--to-latest --dry-run")},
		{"Delete the group and its offsets", g.Command("group delete", "--dry-run")},
	}
}

// addPartitions puts those with a problem first. The others stay in order, so that rows do not jump on a refresh.
func (p *groupDetails) addPartitions(r *request) {
	offsets, byLag := slices.Clone(p.Offsets), r.query.Get("sort") == "lag"
	slices.SortStableFunc(offsets, func(a, b lag.Offset) int {
		if byLag {
			return cmp.Compare(b.Behind(), a.Behind())
		}
		return strings.Compare(string(b.Condition), string(a.Condition))
	})
	for _, o := range offsets {
		p.MostLag = max(p.MostLag, o.Behind())
	}
	offsets, p.PartitionPager = paginate(r, offsets, rowsMax)
	for _, o := range offsets {
		row := lagRow{Offset: o}
		if i := slices.IndexFunc(p.Members, func(m lag.Member) bool { return o.Member != nil && m.ID == *o.Member }); i >= 0 {
			row.Owner = p.Members[i]
		}
		p.Partitions = append(p.Partitions, row)
	}
}

func (p *groupDetails) addMembers(r *request) {
	var members []lag.Member
	members, p.MemberPager = paginateBy(r, "members", p.Members, rowsMax)
	for _, m := range members {
		row, room := memberRow{Member: m, Moving: m.IsMoving(), More: max(m.Assignment.Len()-assignedMax, 0)}, assignedMax
		for _, topic := range slices.Sorted(maps.Keys(m.Assignment)) {
			if shown := m.Assignment[topic][:min(room, len(m.Assignment[topic]))]; len(shown) > 0 {
				row.Assigned, room = append(row.Assigned, assignedTopic{topic, shown}), room-len(shown)
			}
		}
		p.MemberRows = append(p.MemberRows, row)
	}
}

// Rates describes the trend.
func (p *groupDetails) Rates() string {
	return fmt.Sprintf("%s/s written, %s/s committed", human.Rate(p.Trend.Written), human.Rate(p.Trend.Committed))
}
