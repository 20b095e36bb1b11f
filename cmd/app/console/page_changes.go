package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/human"
)

const (
	changesPerPage = 40
	// linesPerChange is how many changed things the page lists for one decision.
	// The JSON twin has up to linesPerChangeJSON.
	linesPerChange     = 12
	linesPerChangeJSON = 1000
	// failuresTab is the value of ?lane= for the failures of all lanes.
	failuresTab = "failures"
)

type changes struct {
	Query, Lane, Until string
	Tabs               []navEntry
	// Following is the first change after the moment that is shown, or nil.
	Following *past.Event
	Days      []changesOfDay
	// Older and Newest are addresses, or empty.
	Older, Newest string
}

type changesOfDay struct {
	Day    string
	Events []past.Event
}

func (c *Console) changesPage(r *request) (*view, error) {
	data := changes{Query: r.filter(), Lane: r.query.Get("lane")}
	if _, isTime := parseClock(data.Query, r.began); isTime {
		return &view{redirect: r.with("q", "", "before", "", "at", data.Query)}, nil
	}
	query, err := changesQuery(r, data)
	if err != nil {
		return nil, err
	}
	found := r.moment.Changes(query)
	if r.wantsJSON() {
		return &view{JSON: changesTwin(r, found.Events, found.Older)}, nil
	}
	for _, lane := range slices.Concat([]past.Lane{"", failuresTab}, past.Lanes) {
		name := strings.TrimSuffix(human.Sentences(cmp.Or(string(lane), "all")), ".")
		data.Tabs = append(data.Tabs, navEntry{name, r.with("lane", lane, "before", ""), string(lane) == data.Lane})
	}
	for _, e := range found.Events {
		name := e.Time.UTC().Format("Monday, 2 January 2006")
		if len(data.Days) == 0 || data.Days[len(data.Days)-1].Day != name {
			data.Days = append(data.Days, changesOfDay{Day: name})
		}
		last := &data.Days[len(data.Days)-1]
		last.Events = append(last.Events, e)
	}
	if found.Older > 0 {
		data.Older = r.with("before", found.Older)
	}
	if query.Before > 0 {
		data.Newest = r.with("before", "")
	}
	if r.Past {
		data.Until, data.Following = r.Time.UTC().Format(time.DateTime+".000"), c.following(r)
	}
	return &view{Title: "Changes", Data: data}, nil
}

// changesTwin returns the rows of `skiff history`, oldest first.
// A row of the kind "left_out" stands for those that are cut.
func changesTwin(r *request, events []past.Event, older int64) []inspect.Change {
	rows := []inspect.Change{}
	if older > 0 {
		rows = append(rows, inspect.Change{Kind: "left_out", MetadataOffset: older - 1, Change: "older changes are at " + r.with("before", older, "format", "json")})
	}
	for _, e := range slices.Backward(events) {
		rows = append(rows, inspect.ChangesOf(e.Detail)...)
		if n := e.Detail.GetChangesLeftOut(); n > 0 {
			rows = append(rows, inspect.Change{
				Kind: "left_out", MetadataOffset: e.Offset, Time: inspect.TimeText(e.Time.UnixMilli()),
				Change: fmt.Sprintf("and %d more; skiff history --since %d --until %d", n, e.Detail.GetMetadataOffset(), e.Offset),
			})
		}
	}
	return rows
}

func changesQuery(r *request, data changes) (past.Query, error) {
	query := past.Query{Text: data.Query, Limit: changesPerPage, ChangesMax: linesPerChange}
	if r.wantsJSON() {
		query.ChangesMax = linesPerChangeJSON
	}
	switch lane := past.Lane(data.Lane); {
	case lane == failuresTab:
		query.Failures = true
	case lane == "" || slices.Contains(past.Lanes, lane):
		query.Lane = lane
	default:
		return query, badRequest("use failures, quorum, brokers, partitions or operators",
			"%q is not a lane of the time line", lane)
	}
	var err error
	if query.Before, err = strconv.ParseInt(cmp.Or(r.query.Get("before"), "0"), 10, 64); err != nil || query.Before < 0 {
		return query, badRequest("use a metadata offset such as 8123", "before=%s is not a metadata offset",
			r.query.Get("before"))
	}
	return query, nil
}

// following returns the change after the moment of a request, or nil.
// A time that a person remembers may be a little early.
func (c *Console) following(r *request) *past.Event {
	if r.moment.Next < 0 {
		return nil
	}
	now, err := c.past.At(r.Context(), "")
	if err != nil {
		return nil // the link to the next change still works
	}
	for _, e := range now.Changes(past.Query{Before: r.moment.Next + 1, Limit: 1, ChangesMax: 1}).Events {
		return &e
	}
	return nil
}

// subjectLink returns the address of what a change is about, or "" if that has no page.
func (r *request) subjectLink(kind, subject string) string {
	switch topic, number, _ := strings.Cut(subject, "/"); kind {
	case "partition":
		return r.link("topics", topic, number)
	case "topic":
		return r.link("topics", subject)
	case "broker":
		return r.link("brokers", subject)
	case "claim", "controller":
		return r.link("quorum")
	}
	return ""
}
