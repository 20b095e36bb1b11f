package torture

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skiffmq/skiff/test/harness/records"
)

// shownMax limits how many violations of each kind are shown.
const shownMax = 10

// Report is the result of a run.
type Report struct {
	// Seed, Version and CPUs describe the setup of the run.
	Seed    uint64 `json:"seed"`
	Version string `json:"version"`
	CPUs    int    `json:"cpus"`
	// The requested duration of the faults, and the duration of the whole run, in seconds.
	Seconds    float64 `json:"seconds"`
	RanSeconds float64 `json:"ran_seconds"`
	// The fault kinds that were used and skipped, and how often each was injected.
	Kinds   []Kind         `json:"kinds"`
	LeftOut []string       `json:"left_out,omitempty"`
	Steps   int            `json:"steps"`
	Faults  map[string]int `json:"faults"`
	// Renewals and CAChanges count how often a secure run replaced all certificates, and the CA.
	Renewals  int `json:"renewals,omitempty"`
	CAChanges int `json:"ca_changes,omitempty"`
	// SlowestSeconds is the longest recovery, from the end of a step's faults until every partition accepted records.
	SlowestSeconds float64 `json:"slowest_seconds"`
	// ProberFailures counts the incidents in which the prober failed, and ProberSeconds is its longest failure.
	ProberFailures int     `json:"prober_failures"`
	ProberSeconds  float64 `json:"prober_seconds"`
	// DiagnosesDue counts the runs of doctor after the prober had failed for 15 s. The timeline has the answers.
	DiagnosesDue int `json:"diagnoses_due"`
	// Sent, Acknowledged and Read count records. Consumed has the count of each consumer.
	Sent         uint64 `json:"sent"`
	Acknowledged int    `json:"acknowledged"`
	Read         int    `json:"read"`
	Consumed     []int  `json:"consumed"`
	// SameRackBytes were read in the consumers' own racks, since the last start of each broker.
	SameRackBytes float64 `json:"same_rack_bytes"`
	// TopicOps counts topic creations and deletions by outcome. Sightings counts the nodes' status responses.
	TopicOps  map[records.Outcome]int `json:"topic_ops"`
	Sightings int                     `json:"sightings"`
	// MetadataOffset, ControllerEpoch and Digest describe the final metadata of all nodes.
	MetadataOffset  int64  `json:"metadata_offset"`
	ControllerEpoch int64  `json:"controller_epoch"`
	Digest          string `json:"digest"`
	// Transactions counts the outcomes, the errors and the late requests of a run with transactions.
	Transactions map[string]int `json:"transactions,omitempty"`
	// Violations counts the violations by kind.
	Violations map[records.Kind]int `json:"violations"`

	began time.Time
	suite string
	asked string // extra make arguments that repeat the run
	shown map[records.Kind][]records.Violation

	// mu guards lines.
	mu    sync.Mutex
	lines []string
}

func newReport(o Options) *Report {
	suite, asked := "torture", ""
	if o.Transactions {
		suite = "transactions"
	} else if len(o.Kinds) > 0 {
		words := make([]string, 0, len(o.Kinds))
		for _, k := range o.Kinds {
			words = append(words, string(k))
		}
		asked = fmt.Sprintf(" ARGS='-kinds %q'", strings.Join(words, ","))
	}
	if o.Secure {
		asked += " SECURE=1"
	}
	if o.Durable {
		asked += " DURABLE=1"
	}
	return &Report{
		suite: suite, asked: asked, Seed: o.Seed, CPUs: runtime.NumCPU(), Seconds: o.For.Seconds(), began: time.Now(),
		TopicOps: map[records.Outcome]int{}, Violations: map[records.Kind]int{},
		shown: map[records.Kind][]records.Violation{},
	}
}

// note wraps log, so that each line is also stored in the report with its time.
func (r *Report) note(log func(string, ...any)) func(string, ...any) {
	return func(format string, args ...any) {
		line := fmt.Sprintf("%7.2fs ", time.Since(r.began).Seconds()) + fmt.Sprintf(format, args...)
		log("%s", line)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.lines = append(r.lines, line)
	}
}

// found records violations.
func (r *Report) found(violations ...records.Violation) {
	for _, v := range violations {
		r.Violations[v.Kind]++
		if len(r.shown[v.Kind]) < shownMax {
			r.shown[v.Kind] = append(r.shown[v.Kind], v)
		}
	}
}

// examined adds the incidents in which the prober failed.
func (r *Report) examined(failures []*incident) {
	r.ProberFailures = len(failures)
	for _, i := range failures {
		r.ProberSeconds = max(r.ProberSeconds, tenths(i.worst.failedFor()).Seconds())
		r.DiagnosesDue += i.due
		if i.wrong != nil {
			r.found(records.Violation{Kind: Misdiagnosed, Detail: i.wrong.Error()})
		}
	}
}

// count fills in the totals.
func (r *Report) count(from *run, acked []records.Acked, read []records.Read, sightings int) {
	r.Sent, r.Acknowledged, r.Read, r.Sightings = from.work.sent(), len(acked), len(read), sightings
	for _, t := range from.work.tails {
		r.Consumed = append(r.Consumed, t.Count())
	}
	for _, op := range from.churn.history() {
		if op.Verb != records.Find {
			r.TopicOps[op.Outcome]++
		}
	}
	from.nemesis.mu.Lock()
	defer from.nemesis.mu.Unlock()
	r.Faults, r.SlowestSeconds = from.nemesis.counts, from.nemesis.slowest.Seconds()
}

func (r *Report) finish() { r.RanSeconds = time.Since(r.began).Seconds() }

// OK reports whether the run had no violation.
func (r *Report) OK() bool { return len(r.Violations) == 0 }

// Summary is the report as one line of JSON.
func (r *Report) Summary() string {
	line, err := json.Marshal(r)
	if err != nil {
		return err.Error() // unreachable: every field can be encoded
	}
	return string(line)
}

// Shown formats the first violations of each kind.
func (r *Report) Shown() string {
	var b strings.Builder
	for _, kind := range slices.Sorted(maps.Keys(r.shown)) {
		fmt.Fprintf(&b, "%s: %d times\n", kind, r.Violations[kind])
		for _, v := range r.shown[kind] {
			fmt.Fprintf(&b, "  %v\n", v)
		}
	}
	return b.String()
}

// WriteMarkdown writes the summary, the violations and the timeline.
func (r *Report) WriteMarkdown(path string) error {
	conclusion := "no acknowledged record was lost, duplicated, reordered or changed; no violation"
	if !r.OK() {
		conclusion = "VIOLATIONS"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "# Torture, seed %d, %.0f s: %s\n\n", r.Seed, r.Seconds, conclusion)
	fmt.Fprintf(&b, "`make long SUITE=%s DURATION=%.0f SEED=%d%s`, %s, skiff %s, %d CPUs.\n\n",
		r.suite, r.Seconds, r.Seed, r.asked, r.began.UTC().Format(time.RFC3339), r.Version, r.CPUs)
	fmt.Fprintf(&b, "```json\n%s\n```\n\n", r.Summary())
	if !r.OK() {
		fmt.Fprintf(&b, "```\n%s```\n\n", r.Shown())
	}
	r.mu.Lock()
	fmt.Fprintf(&b, "```\n%s\n```\n", strings.Join(r.lines, "\n"))
	r.mu.Unlock()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(b.String()), 0o644)
}

// strict reports whether a missing tool is an error, as in CI.
func strict() bool { return os.Getenv("SKIFF_CI") == "1" }
