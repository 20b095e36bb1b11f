package console

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/inspect"
)

// resultsMax is the number of results of each kind.
const resultsMax = 8

type searchResult struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	Link string `json:"link"`
	// exact is set if the query is the whole name.
	exact bool
}

type search struct {
	Query   string         `json:"query"`
	Results []searchResult `json:"results"`
	LeftOut int            `json:"left_out"`
	// Missing says why groups or topics were not searched.
	Missing []failure `json:"missing,omitempty"`
}

func (c *Console) searchPage(r *request) (*view, error) {
	s := &search{Query: r.filter(), Results: []searchResult{}}
	if s.Query == "" {
		return &view{Title: "Search", Data: s, Still: true}, nil
	}
	groups := c.groupNames(r)
	if r.moment != nil {
		s.addMetadata(r)
	} else {
		s.addNames("topic", topicNames(r, c.cluster)(), func(name string) string { return r.link("topics", name, "records") })
	}
	s.addNames("group", groups(), func(name string) string { return r.link("groups", name) })
	exact := slices.DeleteFunc(slices.Clone(s.Results), func(found searchResult) bool { return !found.exact })
	s.Results = append(exact, slices.DeleteFunc(s.Results, func(found searchResult) bool { return found.exact })...)
	if r.isNavigation() && (len(exact) == 1 || len(s.Results) == 1) {
		return &view{redirect: s.Results[0].Link}, nil
	}
	return &view{Title: "Search", Data: s, Still: true}, nil
}

func (c *Console) groupNames(r *request) func() part[[]string] {
	wait := c.allGroups(r)
	return func() part[[]string] {
		all := wait()
		names := part[[]string]{Err: all.Err}
		for _, g := range all.Value.groups {
			names.Value = append(names.Value, g.Group)
		}
		return names
	}
}

// addMetadata adds the topics, the partition and the brokers that match.
func (s *search) addMetadata(r *request) {
	names := memo(r, "topic names", func() (names []string) {
		for _, t := range r.moment.Summary().Topics {
			names = append(names, t.Name)
		}
		return names
	})
	s.addNames("topic", part[[]string]{Value: names}, func(name string) string { return r.link("topics", name) })
	if name, n, ok := inspect.CutPartition(strings.NewReplacer("/", "-", " ", "-").Replace(s.Query)); ok {
		if t, ok := r.Image.TopicByName(name); ok && n < t.NumPartitions() {
			s.Results = append(s.Results,
				searchResult{"partition", fmt.Sprintf("%s-%d", name, n), r.link("topics", name, n), true})
		}
	}
	query, shown := strings.ToLower(s.Query), 0
	for b := range r.Image.Brokers() {
		id := fmt.Sprint(b.ID)
		name, exact := "broker "+id, slices.Contains([]string{id, "b" + id, "broker " + id, "broker" + id}, query)
		if len(b.Listeners) > 0 {
			name += " at " + b.Listeners[0].Address()
		}
		if b.Rack != "" {
			name += " in rack " + b.Rack
		}
		if exact || len(query) > 2 && strings.Contains(strings.ToLower(name), query) {
			s.add(searchResult{"broker", name, r.link("brokers", b.ID), exact}, &shown)
		}
	}
}

// addNames adds the names that contain the query, in any case. Those that start with it come first.
func (s *search) addNames(kind string, names part[[]string], link func(string) string) {
	if !names.OK() {
		missing := failureOf(names.Err)
		missing.Cause = kind + "s were not searched: " + missing.Cause
		s.Missing = append(s.Missing, missing)
	}
	query, shown := strings.ToLower(s.Query), 0
	for _, prefixes := range []bool{true, false} {
		for _, name := range names.Value {
			if i := strings.Index(strings.ToLower(name), query); i >= 0 && (i == 0) == prefixes {
				s.add(searchResult{kind, name, link(name), name == s.Query}, &shown)
			}
		}
	}
}

func (s *search) add(found searchResult, shown *int) {
	if *shown++; *shown > resultsMax && !found.exact {
		s.LeftOut++
		return
	}
	s.Results = append(s.Results, found)
}
