package doctor

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/fsm"
)

// groupNotesMax is the number of groups that get a note of their own.
const groupNotesMax = 10

// GroupNotes returns the notes for a result of [groups.Monitor.List], the most urgent first.
// topic is as for [lag.Summaries].
func GroupNotes(r inspect.Result[[]lag.Group], err error, topic string) (notes []*Finding) {
	list := slices.DeleteFunc(lag.Summaries(r.Value, topic), func(s lag.Summary) bool { return !s.Problem })
	slices.SortFunc(list, lag.ProblemsFirst)
	for _, s := range list[:min(len(list), groupNotesMax)] {
		notes = append(notes,
			r.Value[slices.IndexFunc(r.Value, func(g lag.Group) bool { return g.Group == s.Group })].Finding())
	}
	all := next("see `skiff group list`")
	if len(list) > groupNotesMax {
		notes = append(notes, finding.Note(finding.Group, all, "in all, %d groups need attention", len(list)))
	}
	if err != nil {
		r.Warnings = []string{err.Error()}
	}
	if len(r.Warnings) > 0 {
		notes = append(notes, finding.Note(finding.Unchecked, all, "cannot check all consumer groups: %s", r.Warnings[0]))
	}
	return notes
}

// groupCheck returns the notes about consumer groups.
type groupCheck func(context.Context, *brokerSurvey) []*Finding

// sampleGroups checks the groups of a topic, or all groups, with a single sample.
func sampleGroups(c *inspect.Cluster, topic string) groupCheck {
	return func(ctx context.Context, s *brokerSurvey) []*Finding {
		ctx, cancel := context.WithTimeout(ctx, c.Config().Timeout/5)
		defer cancel()
		brokers := reachedBrokers(c, s)
		defer brokers.Close()
		r, err := groups.NewMonitor(brokers, func(context.Context) *fsm.Image { return s.image }).ListWithAges(ctx,
			func(*lag.Offset, time.Time) bool { return true })
		for i := range r.Value { // one sample cannot show that a rebalance is short
			if d := &r.Value[i].Diagnosis; d.Condition == lag.Rebalancing && !d.Problem {
				d.Problem, d.Step = true, next("if that lasts, run %s, which watches it and gives the next step",
					r.Value[i].Command("explain group", ""))
			}
		}
		return GroupNotes(r, err, topic)
	}
}

// reachedBrokers returns a connection to the brokers that have answered a probe. The caller closes it.
func reachedBrokers(c *inspect.Cluster, s *brokerSurvey) *inspect.Cluster {
	cfg := c.Config()
	cfg.Controllers, cfg.Brokers, cfg.ClientID = nil, nil, inspect.DoctorClientID
	for _, b := range s.brokers {
		for _, p := range b.probes {
			if p.own && p.err == nil && !b.Fenced {
				cfg.Brokers = append(cfg.Brokers, p.Address())
			}
		}
	}
	if len(cfg.Brokers) == 0 {
		return inspect.Unusable(errors.New("this machine cannot use the listener of any broker"))
	}
	return inspect.New(cfg)
}
