package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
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
		Filter: r.filter(), Topic: r.query.Get("topic"),
		Sort: r.query.Get("sort"), Err: all.Err, Warnings: all.Value.warnings,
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
	if len(all.notes) > 0 {
		return verdictOf(all.notes[0])
	}
	if len(all.list) > 0 {
		return verdict{Tone: toneOK, Headline: "No group needs attention."}
	}
	return verdict{}
}
