package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/inspect/lag"
)

type groupList struct {
	Verdict verdict
	// Filter, Topic and Sort are the parameters q, topic and sort.
	Filter, Topic, Sort string
	Rows                []groupRow
	Pager               pager
	Err                 error
	Warnings            []string
	At                  time.Time
	// Old is set if the reader should know the age of the sample.
	Old bool
}

func (c *Console) groupsPage(r *request) (*view, error) {
	all := c.allGroups(r)()
	if r.wantsJSON() {
		return &view{JSON: lag.Summaries(all.Value.groups, r.query.Get("topic"))}, all.Err
	}
	p := &groupList{
		Filter: r.filter(), Topic: r.query.Get("topic"), Sort: r.query.Get("sort"), Err: all.Err, Warnings: all.Value.warnings,
		Verdict: groupsVerdict(all.Value), At: all.At, Old: time.Since(all.At) > lag.Patience,
	}
	list := slices.Clone(all.Value.list)
	if p.Topic != "" {
		list = slices.SortedFunc(slices.Values(lag.Summaries(all.Value.groups, p.Topic)), lag.ProblemsFirst)
	}
	list = slices.DeleteFunc(list, func(s lag.Summary) bool { return !matches(s.Group, p.Filter) })
	if p.Sort == "lag" {
		slices.SortStableFunc(list, func(a, b lag.Summary) int { return cmp.Compare(integer(b.Lag), integer(a.Lag)) })
	}
	list, p.Pager = paginate(r, list, rowsMax)
	for _, s := range list {
		p.Rows = append(p.Rows, groupRow{s, rate(c.lag.history.Series(s.Group))})
	}
	return &view{Title: "Groups", Data: p}, nil
}

// groupsVerdict names the most urgent group.
func groupsVerdict(all allGroups) verdict {
	list := all.list
	var problems []lag.Summary
	var total int64
	for _, s := range list {
		if total += integer(s.Lag); s.Problem {
			problems = append(problems, s)
		}
	}
	switch {
	case len(problems) == 0 && len(all.warnings) > 0:
		return verdict{Tone: toneWarn, Headline: "The console may not see all groups.", Command: "skiff doctor"}
	case len(list) == 0:
		return verdict{}
	case len(problems) == 0:
		return verdict{Tone: toneOK, Headline: "No group needs attention.", Detail: fmt.Sprintf("The total lag of %s is %s.", plural(len(list), "group"), plural(total, "record"))}
	}
	first := problems[0]
	v := verdict{
		Tone: toneOfGroup(first.Condition, true), Headline: fmt.Sprintf("Group %s %s.", first.Group, first.Condition.Predicate()),
		Command: lag.Group{Group: first.Group}.Command("explain group", ""),
	}
	if first.Lag != nil {
		v.Detail = fmt.Sprintf("Its lag is %s.", plural(first.Lag, "record"))
	}
	if len(problems) > 1 {
		v.Detail += fmt.Sprintf(" In all, %s of %s need attention.", num(len(problems)), plural(len(list), "group"))
	}
	return v
}
