package console

import (
	"context"
	"math"
	"reflect"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/cmd/app/inspect/live"
	"github.com/skiffmq/skiff/cmd/app/inspect/sample"
	"github.com/skiffmq/skiff/internal/sleep"
)

// This file has the sample of all groups, which the pages and the history of the lag share.

// groupItems is the cost of a group without its offsets, in the items of [measureAge].
const groupItems = 4

// lagSamples holds what the console remembers of consumer groups.
type lagSamples struct {
	monitor *groups.Monitor
	pace    pace
	// view gets the notes of each sample.
	view *live.View
	// history has the total lag by group.
	history sample.Sampler
}

// allGroups is one sample of all groups.
type allGroups struct {
	groups []lag.Group
	// list is sorted with problems first.
	list     []lag.Summary
	warnings []string
	notes    []*finding.Finding
}

func (l *lagSamples) load(ctx context.Context) (allGroups, error) {
	r, err := l.monitor.List(ctx)
	items := 0
	for _, g := range r.Value {
		items += groupItems + len(g.Members) + len(g.Offsets)
	}
	l.pace.set(items)
	notes := doctor.GroupNotes(r, err, "")
	l.view.SetGroupNotes(notes)
	return allGroups{r.Value, slices.SortedFunc(slices.Values(lag.Summaries(r.Value, "")), lag.ProblemsFirst), r.Warnings, notes}, err
}

func (c *Console) allGroups(r *request) func() part[allGroups] {
	return fetch(r, "", c.lag.pace.maxAge(), c.lag.load)
}

// sampleLag keeps the history until ctx ends. It reads through the cache, so an open page adds no second sample.
func (c *Console) sampleLag(ctx context.Context) {
	for running := true; running; running = sleep.For(ctx, sample.Interval) {
		l, _ := c.cache.start(cacheKey{kind: reflect.TypeFor[allGroups]()},
			c.lag.pace.maxAge(), func(ctx context.Context) (any, error) { return c.lag.load(ctx) })
		<-l.done // the cache ends the load with ctx
		all, _ := l.value.(allGroups)
		lags := map[string]float64{} // stays empty after a failure, which the pages show
		for _, g := range all.list {
			if g.Lag != nil && g.Omitted.Unknown == 0 {
				lags[g.Group] = float64(*g.Lag)
			}
		}
		c.lag.history.Add(l.at, lags)
	}
}

// chart returns the lag of a group in the last hour. The line is interrupted where samples are missing.
func (l *lagSamples) chart(group string) chart {
	c, line := chart{ID: "lag", Title: "Lag in records"}, series{Label: "Lag"}
	gap := 3 * max(sample.Interval, l.pace.maxAge())
	for _, p := range l.history.Series(group) {
		at := time.UnixMilli(p.TimeMs)
		if time.Since(at) > time.Hour {
			continue
		}
		if n := len(c.Times); n > 0 && at.Sub(time.Unix(c.Times[n-1], 0)) > gap {
			c.Times, line.Values = append(c.Times, at.Unix()-1), append(line.Values, math.NaN())
		}
		c.Times, line.Values = append(c.Times, at.Unix()), append(line.Values, p.Value)
	}
	c.Series = []series{line}
	return c
}

// groupRow is a row of a list of groups.
type groupRow struct {
	lag.Summary
	History rate `json:"-"`
}

// Class is the CSS class of the condition.
func (g groupRow) Class() string {
	switch {
	case g.Condition == lag.Stuck:
		return string(toneBad)
	case g.Problem:
		return string(toneWarn)
	case g.Condition == lag.WithoutMembers || g.Condition == lag.Unknown:
		return "off"
	}
	return string(toneOK)
}

// readersMax is the number of groups that the page of a topic or transaction shows.
const readersMax = 10

// readers is the dot of the template "readers".
type readers struct {
	Topic string
	Rows  []groupRow
	Total int
	Err   error
}

// readersOf returns the groups that read a topic, with their lag in it.
func readersOf(all part[allGroups], topic string) readers {
	list := lag.Summaries(all.Value.groups, topic)
	slices.SortFunc(list, lag.ProblemsFirst)
	result := readers{Topic: topic, Total: len(list), Err: all.Err}
	for _, s := range list[:min(len(list), readersMax)] {
		result.Rows = append(result.Rows, groupRow{Summary: s})
	}
	return result
}
