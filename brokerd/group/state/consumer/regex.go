package consumer

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/pattern"
)

// resolution is the record of the topics that a regular expression matches.
type resolution struct {
	// topics is sorted.
	topics []string
	// metadataOffset and timeMs say when the topics last changed. Only Kafka reads them.
	metadataOffset, timeMs int64
}

// matches returns the topics of a regular expression. It returns none until the expression is resolved.
func (g *Group) matches(regex string) []string {
	if r := g.resolved[regex]; r != nil {
		return r.topics
	}
	return nil
}

// checkRegex validates a regular expression without compiling it.
func checkRegex(regex string) *Refusal {
	if err := pattern.Check(regex); err != nil {
		return refuse(kerr.InvalidRegularExpression, "%v", err)
	}
	return nil
}

// Job resolves a regular expression. It visits every topic of the cluster, so it does not run on the shard's goroutine.
type Job struct {
	// Group is the id of the group that needs the result.
	Group string

	regex       string
	image       *fsm.Image
	mayDescribe func(topic string) bool
	topics      []string
}

// Run finds the topics whose whole name matches, and that the member who caused the job may describe. It
// checks the right first, so that its duration reveals nothing about hidden names. It stops early when ctx ends.
func (j *Job) Run(ctx context.Context) {
	matches, err := pattern.Compile(j.regex)
	if err != nil {
		return // only a record from another writer can have it; such an expression matches nothing
	}
	for t := range j.image.Topics() { // sorted by name
		if ctx.Err() != nil {
			return
		}
		name := t.Name()
		if j.mayDescribe != nil && !j.mayDescribe(name) {
			continue
		}
		if matches(name) {
			j.topics = append(j.topics, name)
		}
	}
}

// wantResolution asks for a job if topics or ACLs have changed since a regular expression was resolved.
func (d *Draft) wantResolution(regex string, mayDescribe func(string) bool) {
	if at, resolved := d.g.resolvedAt[regex]; regex != "" && d.job == nil && (!resolved || at < d.env.TopicsChanged) {
		d.job = &Job{Group: d.g.id, regex: regex, image: d.env.Image, mayDescribe: mayDescribe}
	}
}

// Resolve stores the result of a job. If that fails or the budget has no room, a later heartbeat starts another job.
func (d *Draft) Resolve(j *Job) {
	g := d.g
	if g.regexes[j.regex] == 0 {
		return
	}
	old := g.matches(j.regex)
	growth := namesBytes(j.topics) - namesBytes(old) + d.newPartitionsBytes(j.topics)
	if growth > 0 && !d.env.Budget.Allows(Owner{d.g.id, sharedHost}, growth) {
		return
	}
	d.resolved = j
	changed := !slices.Equal(old, j.topics)
	if changed || g.resolved[j.regex] == nil {
		d.put(change{resolutionKey, j.regex, &resolution{j.topics, j.image.AppliedOffset(), d.env.Now.UnixMilli()}})
	}
	if changed {
		d.raiseEpoch()
	}
}

// dropUnusedResolutions deletes the results of regular expressions that no member has any more.
func (d *Draft) dropUnusedResolutions(regexes ...string) {
	for _, regex := range regexes {
		if d.g.resolved[regex] != nil && d.g.regexes[regex] == 0 {
			d.put(change{kind: resolutionKey, name: regex})
		}
	}
}
