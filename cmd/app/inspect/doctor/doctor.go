package doctor

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/client"
)

// Finding is what all diagnoses of this package return.
type Finding = finding.Finding

var next = advice.Next

// joined merges the causes and the steps of several problems, and drops duplicate steps.
func joined(list []*Finding) (cause string, step advice.Step) {
	var causes []string
	for i, p := range list {
		if causes = append(causes, p.Cause); i == 0 {
			step = p.Step
		} else if !slices.ContainsFunc(list[:i], func(earlier *Finding) bool { return earlier.Fix == p.Fix }) {
			step = next("%s; %s", step, p.Step)
		}
	}
	return strings.Join(causes, "; "), step
}

// byCause drops the nil elements and sorts the others by causesFirst.
func byCause(list []*Finding) []*Finding {
	list = slices.DeleteFunc(list, func(p *Finding) bool { return p == nil })
	slices.SortStableFunc(list, func(a, b *Finding) int { return a.Kind.Rank() - b.Kind.Rank() })
	return list
}

// Report is the result of [Examine].
type Report struct {
	Healthy bool `json:"healthy"`
	// Problems are in the order in which to repair them. Those of the quorum come before those of brokers.
	Problems []*Finding `json:"problems"`
	// State says what works and what does not.
	State []string `json:"state"`
	// Notes need no immediate action, and do not change the exit code.
	Notes []*Finding `json:"notes"`
}

// Findings returns the problems, and then the notes.
func (r *Report) Findings() []*Finding { return slices.Concat(r.Problems, r.Notes) }

// add appends the findings that are not nil.
func (r *Report) add(list ...*Finding) {
	for _, f := range list {
		if f != nil && f.IsProblem() {
			r.Problems = append(r.Problems, f)
		} else if f != nil {
			r.Notes = append(r.Notes, f)
		}
	}
}

// Examine examines the quorum, the brokers and the partitions.
// An unreachable cluster is a problem in the report, and not an error.
func Examine(ctx context.Context, c *inspect.Cluster) (*Report, error) {
	r, _, err := runChecks(ctx, c, nil, sampleGroups(c, ""))
	return r, err
}

// ExamineAt is like [Examine] for a caller that follows the metadata and samples the groups itself. current may
// be nil. groupNotes returns its latest result of [GroupNotes].
func ExamineAt(ctx context.Context, c *inspect.Cluster, current *fsm.Image,
	groupNotes func() []*Finding,
) (*Report, Quorum, error) {
	return runChecks(ctx, c, current, func(context.Context, *brokerSurvey) []*Finding { return groupNotes() })
}

// runChecks runs all checks. current is the metadata if the caller follows it, and nil otherwise. groups may be nil.
func runChecks(ctx context.Context, c *inspect.Cluster, current *fsm.Image, groups groupCheck) (*Report, Quorum, error) {
	// A node that hangs must not use up the time for the others.
	status, err := diagnoseQuorum(ctx, c, c.Config().Timeout/3)
	if err != nil {
		return nil, status, err
	}
	r := &Report{Problems: []*Finding{}, State: []string{status.summary()}, Notes: []*Finding{}}
	r.add(slices.Concat(status.Problems, status.notes())...)
	status.image = current
	if known := status.Reference(); known == nil || !known.Active {
		examineWithoutController(ctx, c, status, r)
	} else if brokers, err := fetchBrokers(ctx, c, status); err != nil {
		p := finding.New(finding.NotReady, next("repeat the command with a longer --timeout"),
			"cannot check the brokers: %s", client.Reason(err))
		if p.Everything = true; client.IsDenial(err) {
			p.Kind, p.Fix = finding.Certificate, advice.ForCredentials(err)
		}
		r.add(p)
	} else {
		brokers.hanging, brokers.hangingError = findHanging(ctx, c, brokers)
		brokers.addTo(r)
		nameDeletions(ctx, c, brokers.image, r.Notes)
		examineBalance(ctx, c, r)
		// The groups would only show its effects.
		faulty := slices.ContainsFunc(r.Problems, func(p *Finding) bool { return p.Blocks })
		if _, used := brokers.image.TopicByName(fsm.OffsetsTopic); used && groups != nil && !faulty {
			r.add(groups(ctx, brokers)...)
		}
	}
	r.add(status.refusals()...)
	// what the brokers have observed comes before what this machine could not check
	slices.SortStableFunc(r.Notes, func(a, b *Finding) int {
		return cmp.Compare(max(a.Kind.Rank(), finding.Group.Rank()), max(b.Kind.Rank(), finding.Group.Rank()))
	})
	r.Healthy = len(r.Problems) == 0
	return r, status, nil
}
