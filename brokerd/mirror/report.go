package mirror

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// reportInterval is the time between two reports.
	reportInterval = 500 * time.Millisecond
	// rateSamples is the number of reports over which the rate is measured.
	rateSamples = 20
	// skippedFor is how long the loss of records stays a problem. The metric and the log keep it.
	skippedFor = 24 * time.Hour
	// problemsMax bounds the problems of a report, and the log lines for them.
	problemsMax = 16
)

// Report describes one mirror on this broker. It must not be changed.
type Report struct {
	Health *quorumv1.MirrorHealth
	// CopiedBytes and SkippedRecords count since the start of the process.
	CopiedBytes, SkippedRecords int64
}

// reporter sums up the partitions of a mirror, and logs when a problem begins or ends.
type reporter struct {
	name       string
	logger     hclog.Logger
	partitions *partitionSet
	contact    func() time.Time
	last       atomic.Pointer[Report]

	// run owns the following. logged has the problems of the last report.
	total   Report
	samples []sample
	logged  map[problemKey]bool

	mu sync.Mutex
	// mu guards tasks, which has the problems of the last round of topics and of groups.
	tasks map[string][]problem
}

// sample is Report.CopiedBytes at a time.
type sample struct {
	at    time.Time
	bytes int64
}

// problemKey identifies the problems that a report lists as one.
type problemKey struct {
	cause        quorumv1.MirrorCause
	topic, group string
}

func (p problem) key() problemKey { return problemKey{p.cause, p.topic, p.group} }

// set replaces the problems of a task. Those that continue keep their start time.
func (r *reporter) set(task string, problems []problem) {
	r.mu.Lock()
	defer r.mu.Unlock()
	began := map[problemKey]time.Time{}
	for _, p := range r.tasks[task] {
		began[p.key()] = p.since
	}
	for i, p := range problems {
		problems[i].since = cmp.Or(began[p.key()], time.Now())
	}
	r.tasks[task] = problems
}

// reset forgets the problems of all tasks.
func (r *reporter) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tasks = map[string][]problem{}
}

func (r *reporter) run(ctx context.Context) {
	for sleep.For(ctx, reportInterval) {
		r.last.Store(r.report(time.Now()))
	}
}

func (r *reporter) report(now time.Time) *Report {
	t := tally{now: now, problems: map[problemKey]*quorumv1.MirrorProblem{}}
	t.Health = &quorumv1.MirrorHealth{Name: r.name, ContactAgeMs: -1}
	t.CopiedBytes, t.SkippedRecords = r.total.CopiedBytes, r.total.SkippedRecords
	if at := r.contact(); !at.IsZero() {
		t.Health.ContactAgeMs = max(now.Sub(at).Milliseconds(), 0)
	}
	for _, p := range r.partitions.load() {
		var taken progress
		p.update(func(s *progress) { taken, s.copiedBytes, s.skippedRecords = *s, 0, 0 })
		t.addPartition(p, taken)
	}
	r.mu.Lock()
	for _, problems := range r.tasks {
		for _, p := range problems {
			t.addProblem(p, -1)
		}
	}
	r.mu.Unlock()
	if t.offsets > 0 {
		t.Health.LagBytes += int64(min(float64(t.unsized)*float64(t.Health.SizeBytes)/t.offsets, 1<<50))
	}
	r.samples = append(r.samples[max(len(r.samples)-rateSamples, 0):], sample{now, t.CopiedBytes})
	if first := r.samples[0]; now.After(first.at) {
		t.Health.BytesPerSecond = int64(float64(t.CopiedBytes-first.bytes) / now.Sub(first.at).Seconds())
	}
	all := slices.SortedFunc(maps.Values(t.problems), func(a, b *quorumv1.MirrorProblem) int {
		return cmp.Or(cmp.Compare(a.Cause, b.Cause), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group))
	})
	t.Health.Problems = all[:min(len(all), problemsMax)]
	t.Health.ProblemsOmitted = int32(len(all) - len(t.Health.Problems))
	r.log(t.Health.Problems)
	r.total = t.Report
	return &t.Report
}

// log writes a line for each problem that the last report did not have.
func (r *reporter) log(problems []*quorumv1.MirrorProblem) {
	logged := map[problemKey]bool{}
	for _, p := range problems {
		key := problemKey{p.Cause, p.Topic, p.Group}
		if logged[key] = true; !r.logged[key] {
			r.logger.Warn("mirror has a problem", "cause", p.Cause, "topic", p.Topic, "partition", p.PartitionId,
				"partitions", p.Partitions, "group", p.Group, "detail", p.Detail)
		}
	}
	if len(logged) == 0 && len(r.logged) > 0 {
		r.logger.Info("mirror has no more problems")
	}
	r.logged = logged
}

// tally is a report that is being made.
type tally struct {
	Report
	now      time.Time
	problems map[problemKey]*quorumv1.MirrorProblem
	// offsets is the length of the logs. unsized is the lag of the empty ones, whose record size is unknown.
	offsets float64
	unsized int64
}

func (t *tally) addPartition(p *partition, s progress) {
	h := t.Health
	t.CopiedBytes, t.SkippedRecords = t.CopiedBytes+s.copiedBytes, t.SkippedRecords+s.skippedRecords
	reported := t.addProblem(s.problem, p.id.Partition)
	if t.now.Sub(s.skipped.since) < skippedFor {
		t.addProblem(s.skipped, p.id.Partition)
	}
	switch {
	case s.problem.stops():
		h.Stopped++
	case s.active && !reported:
		h.Copying++
	default:
		h.Waiting++
	}
	if s.measuredAt.IsZero() {
		h.Unmeasured++
		return
	}
	lag := min(max(s.sourceEnd-s.position, 0), 1<<42) // the source's numbers must not overflow the sums
	h.LagRecords, h.SizeBytes = h.LagRecords+lag, h.SizeBytes+s.sizeBytes
	if length := float64(s.position - s.start); length > 0 {
		t.offsets, h.LagBytes = t.offsets+length, h.LagBytes+int64(min(float64(lag)*float64(s.sizeBytes)/length, 1<<50))
	} else {
		t.unsized += lag
	}
	s.settle()
	if age := t.now.Sub(cmp.Or(s.current, s.measuredAt)).Milliseconds(); age > h.LagMs {
		h.LagMs, h.LagPartition = age, p.name()
	}
}

// addProblem adds the problem of a partition, or with -1 that of a task. It reports false if it is none, or too young.
func (t *tally) addProblem(p problem, partition int32) bool {
	age := t.now.Sub(p.since)
	if p.cause == causeNone || age < p.grace() {
		return false
	}
	sum := t.problems[p.key()]
	if sum == nil {
		sum = &quorumv1.MirrorProblem{Cause: p.cause, Topic: p.topic, Group: p.group, Detail: p.detail}
		t.problems[p.key()] = sum
	}
	if sum.DurationMs = max(sum.DurationMs, age.Milliseconds()); partition >= 0 {
		if sum.Partitions++; sum.Partitions == 1 || partition < sum.PartitionId {
			sum.PartitionId, sum.Detail = partition, p.detail
		}
	}
	return true
}
