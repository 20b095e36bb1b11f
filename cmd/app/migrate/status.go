package migrate

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pattern"
	"github.com/skiffmq/skiff/quorum/client"
)

// FixUnseen is the next step for a topic or a group that only the operator sees. Kafka hides what a principal may not
// describe, so the brokers cannot report it.
const FixUnseen = "if it is new, wait 30 s; otherwise check that the brokers' user may describe it on the source"

// groupsTimeout limits the search for groups, so that one broker that is down does not take the time of other steps.
const groupsTimeout = 5 * time.Second

// Status is a mirror with its state.
type Status struct {
	Name string `json:"name"`
	// State is the first that applies of: paused, stopped, unknown, waiting, copying, promoted and empty.
	State           string `json:"state"`
	SourceClusterID string `json:"source_cluster_id"`
	Topics          string `json:"topics"`
	ExcludeTopics   string `json:"exclude_topics"`
	Groups          string `json:"groups"`
	BytesPerSecond  int64  `json:"rate"`
	inspect.Mirror
	// Gaps is nil if the source was not asked, or did not respond.
	Gaps *Gaps `json:"source"`
}

// Statuses describes the named mirror, or all for "". If open is not nil, it also asks that source about its mirrors.
// A source that is down only causes a warning.
func Statuses(
	ctx context.Context, c *inspect.Cluster, name string, open func(context.Context) (*Source, error),
) (r inspect.Result[[]Status], _ error) {
	read, err := c.ImageAt(ctx, "")
	m := &Mirror{Cluster: c, Image: read.Value, Warnings: read.Warnings}
	defer m.Close()
	if err != nil {
		return r, err
	}
	r.Value = []Status{}
	for _, s := range m.summaries(ctx) {
		if name == "" || name == s.Name {
			r.Value = append(r.Value,
				Status{s.Name, stateOf(s), s.SourceClusterID, s.Topics, s.ExcludeTopics, s.Groups, s.BytesPerSecond, s, nil})
		}
	}
	if name != "" && len(r.Value) == 0 {
		return r, exit.Failed("skiff mirror status", "mirror %q does not exist", name)
	}
	if open != nil && len(r.Value) > 0 {
		if m.Source, err = open(ctx); err != nil {
			m.warn("the source is not compared: %v", err)
		}
		defer m.Source.Close()
	}
	for i := 0; i < len(r.Value) && m.Source != nil; i++ {
		if err = m.use(m.Image, r.Value[i].Name); err == nil {
			r.Value[i].Gaps, err = m.gaps(ctx)
		} else if name != "" {
			return r, err
		}
		if err != nil {
			m.warn("the source is not compared: %v", err)
		}
	}
	r.Warnings = m.Warnings
	return r, nil
}

func stateOf(s inspect.Mirror) string {
	switch p := s.Partitions; {
	case s.Paused:
		return "paused"
	case p.Stopped > 0:
		return "stopped"
	case p.Unknown > 0:
		return "unknown"
	case p.Waiting > 0:
		return "waiting"
	case p.Copying > 0:
		return "copying"
	case s.Promoted > 0:
		return "promoted"
	}
	return "empty"
}

// Gaps is what the operator sees on the source, and this cluster lacks.
type Gaps struct {
	// Topics match the mirror's patterns, but do not exist here. Groups have offsets for mirrored topics only there.
	Topics     []string    `json:"unseen_topics"`
	Groups     []string    `json:"unseen_groups"`
	LateWrites []LateWrite `json:"late_writes"`
}

func (m *Mirror) gaps(ctx context.Context) (*Gaps, error) {
	copied, uncopied, err := m.selectTopics(ctx, nil)
	if err != nil {
		return nil, err
	}
	g := &Gaps{Topics: slices.DeleteFunc(uncopied, inspect.TopicIn(m.Image))} // the brokers report a name that is taken
	if g.LateWrites, err = m.lateWrites(ctx, copied, nil); err != nil {
		return nil, err
	}
	g.Groups = m.unseenGroups(ctx, slices.DeleteFunc(copied, func(name string) bool { return !m.Image.IsMirrored(name) }))
	return g, nil
}

// summaries merges the brokers' reports for each mirror. It warns if it cannot read them.
func (m *Mirror) summaries(ctx context.Context) []inspect.Mirror {
	reports, err := m.Cluster.HealthReports(ctx)
	if err != nil {
		m.warn("cannot read the health reports of the brokers: %s", client.Reason(err))
	}
	return inspect.Mirrors(m.Image, reports)
}

func (m *Mirror) summary(ctx context.Context) inspect.Mirror {
	all := m.summaries(ctx)
	return all[slices.IndexFunc(all, func(s inspect.Mirror) bool { return s.Name == m.Name })]
}

// uncopiedTopics returns the sorted topics of the source that the mirror should copy, but does not.
func (m *Mirror) uncopiedTopics(ctx context.Context) ([]string, error) {
	names := []string{}
	err := m.Source.retry(ctx, func(ctx context.Context) error {
		topics, err := m.Source.Topics(ctx, nil)
		for _, name := range slices.Sorted(maps.Keys(topics)) {
			t, _ := m.Image.TopicMirror(name)
			if !topics[name].Internal && m.Selector.Topic(name) && fsm.CheckTopicName(name) == nil && t.Mirror != m.Name {
				names = append(names, name)
			}
		}
		return err
	})
	return names, err
}

// selectTopics returns the mirror's topics that match a pattern, and those of uncopiedTopics if m has a source. Both
// lists are sorted. No pattern selects all.
func (m *Mirror) selectTopics(ctx context.Context, patterns []string) (copied, uncopied []string, err error) {
	for t := range m.Image.TopicMirrors() {
		if _, ok := m.Topic(t.Topic); ok {
			copied = append(copied, t.Topic)
		}
	}
	if m.Source != nil {
		if uncopied, err = m.uncopiedTopics(ctx); err != nil {
			return nil, nil, err
		}
	}
	var tests []func(string) bool
	for _, text := range patterns {
		matches, err := pattern.Compile(text)
		if tests = append(tests, matches); err != nil {
			return nil, nil, exit.Usage("pass topic names, or regular expressions such as 'billing-.*'", "%w", err)
		} else if !slices.ContainsFunc(copied, matches) && !slices.ContainsFunc(uncopied, matches) {
			return nil, nil, exit.Failed("a pattern must match the whole name; `skiff topic list` shows the topics",
				"no topic of mirror %s matches %q", m.Name, text)
		}
	}
	other := func(name string) bool {
		return len(tests) > 0 && !slices.ContainsFunc(tests, func(matches func(string) bool) bool { return matches(name) })
	}
	return slices.DeleteFunc(copied, other), slices.DeleteFunc(uncopied, other), nil
}

// unseenGroups returns the mirror's groups that have offsets for the topics on the source, and do not exist here.
func (m *Mirror) unseenGroups(ctx context.Context, topics []string) []string {
	ctx, cancel := context.WithTimeout(ctx, groupsTimeout)
	defer cancel()
	unseen := []string{}
	there, err := m.Source.Admin.ListGroups(ctx)
	var here kadm.ListedGroups
	if err == nil && len(there) > 0 {
		_, err = m.Cluster.WithAdminAt(ctx, m.Image, func(ctx context.Context, a *inspect.Admin) (err error) {
			here, err = a.ListGroups(ctx)
			return err
		})
	}
	absent := slices.DeleteFunc(there.Groups(), func(id string) bool {
		return here[id].Group == id || !m.Selector.Group(id)
	})
	if err == nil && len(absent) > 0 {
		fetched := m.Source.Admin.FetchManyOffsets(ctx, absent...)
		for _, id := range absent {
			if slices.ContainsFunc(topics, func(name string) bool { return len(fetched[id].Fetched[name]) > 0 }) {
				unseen = append(unseen, id)
			}
		}
		err = fetched.Error()
	}
	if err != nil {
		m.warn("cannot compare the groups of both sides: %v", err)
	}
	return unseen
}
