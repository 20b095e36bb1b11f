package consumer

import (
	"context"
	"regexp"
	"regexp/syntax"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/fsm"
)

const (
	// regexBytesMax bounds the text of a regular expression. It is enough for a few hundred alternatives.
	regexBytesMax = 8 << 10
	// regexSizeMax bounds a regular expression after its repetitions are written out. Matching takes time in proportion.
	regexSizeMax = 16 << 10
	// regexUnicodeMax bounds the matches of unicodeElement. Parsing one can take milliseconds, for example a wide range
	// that ignores case. Topic names are ASCII, so a subscription does not need them.
	regexUnicodeMax = 8
)

// unicodeElement matches a Unicode class, a code point in braces, or a character outside ASCII.
var unicodeElement = regexp.MustCompile(`\\[pP]|\\x\{|[^[:ascii:]]`)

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
	if len(regex) > regexBytesMax {
		return refuse(kerr.InvalidRegularExpression, "the regular expression has %d bytes, and the limit is %d", len(regex), regexBytesMax)
	}
	if len(unicodeElement.FindAllStringIndex(regex, regexUnicodeMax+1)) > regexUnicodeMax {
		return refuse(kerr.InvalidRegularExpression, "the regular expression has more than %d Unicode classes or characters; use ASCII, as topic names do", regexUnicodeMax)
	}
	parsed, err := syntax.Parse(regex, syntax.Perl)
	if err != nil {
		return refuse(kerr.InvalidRegularExpression, "%.200q is not a valid RE2 regular expression: %.200v", regex, err)
	}
	if size := expandedSize(parsed); size > regexSizeMax {
		return refuse(kerr.InvalidRegularExpression, "the regular expression repeats to %d elements, and the limit is %d", size, regexSizeMax)
	}
	return nil
}

func expandedSize(re *syntax.Regexp) int {
	size := 1
	if re.Op == syntax.OpLiteral {
		size = len(re.Rune)
	}
	for _, sub := range re.Sub {
		size += expandedSize(sub)
	}
	return size * max(1, re.Min, re.Max) // the parser limits the product of nested repetitions to 1000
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
	re, err := regexp.Compile(j.regex)
	if err != nil {
		return // only a record from another writer can have it; such an expression matches nothing
	}
	re.Longest()
	for t := range j.image.Topics() { // sorted by name
		if ctx.Err() != nil {
			return
		}
		name := t.Name()
		if j.mayDescribe != nil && !j.mayDescribe(name) {
			continue
		}
		if at := re.FindStringIndex(name); at != nil && at[1]-at[0] == len(name) {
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
	if growth := namesBytes(j.topics) - namesBytes(old) + d.newPartitionsBytes(j.topics); growth > 0 && !d.env.Budget.Allows(sharedHost, growth) {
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
