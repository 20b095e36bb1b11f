package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// quietFor is how long the source's offsets must stay the same before a promotion.
	quietFor = time.Second
	// lagMax is the lag above which a promotion is refused, so that the producers can be started again at once.
	lagMax = 10 * time.Second
	// fixDiverged is the next step if the source does not continue the copy.
	fixDiverged = "--source-lost keeps the copy as it is; if you delete the topic here, the mirror copies it again"
)

// The steps of a promotion after the first checks, in order. The first two need a source, and are not in a dry run.
const (
	StepWait    = "wait for the last records"
	StepCompare = "compare the last records"
	StepWrite   = "promote"
	StepApply   = "wait for the brokers"
	StepRecheck = "read the end offsets"
)

// PromoteOptions says what [Mirror.Promote] does.
type PromoteOptions struct {
	// Patterns select the topics. Each must match one.
	Patterns []string
	DryRun   bool
	Context  *controllerv1.RequestContext
	// Progress is called before each step, and with what StepWait waits for.
	Progress func(step, detail string)
}

// Promotion is the result of [Mirror.Promote].
type Promotion struct {
	Topics     []string            `json:"topics"`
	Partitions []PromotedPartition `json:"partitions"`
	// LateWrites is empty if the source has no record that came too late.
	LateWrites []LateWrite `json:"late_writes"`
	// Fences has, after a dry run, the commands that stop the producers on the source.
	Fences []string `json:"fences"`
}

// PromotedPartition says where a partition ends here.
type PromotedPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	EndOffset int64  `json:"end_offset"`
	// LastOffset and LastTime describe the last record. They are set only without a source, and if there is one.
	LastOffset *int64 `json:"last_offset,omitempty"`
	LastTime   string `json:"last_time,omitempty"`
}

// Promote makes mirrored topics writable. If m has a source, it first waits until they have all of its records
// (docs/internals/design/mirroring.md). Each step gets the cluster's whole timeout. It stores nothing but the
// promotion, so it can be repeated after any error.
func (m *Mirror) Promote(ctx context.Context, o PromoteOptions) (r Promotion, err error) {
	r = Promotion{Partitions: []PromotedPartition{}, LateWrites: []LateWrite{}, Fences: []string{}}
	p := &promotion{m: m, o: o, ends: map[inspect.PartitionID]int64{}}
	step := func(name string, do func(context.Context) error) {
		if err == nil {
			o.Progress(name, "")
			limited, cancel := context.WithTimeout(ctx, m.Cluster.Config().Timeout)
			defer cancel()
			err = cmp.Or(do(limited), ctx.Err())
		}
	}
	step("check the topics", p.prepare)
	if m.Source != nil && len(p.following) > 0 && !o.DryRun {
		step(StepWait, p.settle)
		step(StepCompare, p.compare)
	}
	step(StepWrite, p.write)
	if r.Topics = p.topics; err != nil {
		return r, err
	}
	if !o.DryRun {
		step(StepApply, p.awaitBrokers)
	}
	step(StepRecheck, func(ctx context.Context) error { return p.report(ctx, &r) })
	if err != nil && !o.DryRun {
		err = exit.Failed("repeat the command before you start the producers",
			"the topics are promoted, but not checked: %w", err)
	}
	return r, err
}

// promotion is one run of Promote.
type promotion struct {
	m *Mirror
	o PromoteOptions
	// topics are the selected ones, and following those of them that are not promoted yet.
	topics, following []string
	// pairs is the last state of following. ends has their end offsets on the source, once those have settled.
	pairs []*pair
	ends  map[inspect.PartitionID]int64
}

// prepare selects the topics, and refuses those for which waiting would not help.
func (p *promotion) prepare(ctx context.Context) (err error) {
	m := p.m
	if err := p.choose(ctx); err != nil || len(p.following) == 0 {
		return err
	}
	health := m.summary(ctx)
	for _, problem := range health.Problems {
		stopped := problem.Cause >= quorumv1.MirrorCause_MIRROR_CAUSE_DIVERGED &&
			problem.Cause <= quorumv1.MirrorCause_MIRROR_CAUSE_BAD_BATCH
		if named := slices.Contains(p.following, problem.Topic); named && stopped && m.Source != nil {
			return exit.Failed(problem.Fix, "%s", problem.Text)
		} else if named || problem.Topic+problem.Group == "" && m.Source != nil {
			m.warn("%s", problem.Text)
		}
	}
	if m.Source == nil {
		return nil
	}
	if p.pairs, err = m.describe(ctx, p.following); err != nil {
		return err
	}
	if err := p.checkShapes(ctx); err != nil {
		return err
	}
	var waits []string
	for _, g := range p.pairs {
		text, err := g.waitsFor()
		switch {
		case err != nil:
			return err
		case text == "":
		case m.Paused:
			return exit.Failed("skiff mirror alter "+m.Name+" --paused=false", "the mirror is paused, and %s", text)
		case health.LagPartition == g.ID().String() && *health.LagSeconds > lagMax.Seconds(): // only the worst is known
			return exit.Failed("wait until `skiff mirror status` shows a lag below "+human.Duration(lagMax),
				"%s, and its copy is %s old", text, human.Seconds(*health.LagSeconds))
		default:
			waits = append(waits, text)
		}
	}
	if len(waits) > 0 && p.o.DryRun {
		m.warn("the promotion would wait: %s", human.List(waits))
	}
	if groups := m.unseenGroups(ctx, p.following); len(groups) > 0 {
		m.warn("the brokers have not copied the offsets of the groups %s; run `skiff mirror sync %s --group GROUP` before you start one here",
			human.List(groups), m.Name)
	}
	return nil
}

// choose sets the topics. It fails if the source has a matching one that the mirror should copy, but does not.
func (p *promotion) choose(ctx context.Context) error {
	img := p.m.Image
	topics, uncopied, err := p.m.selectTopics(ctx, p.o.Patterns)
	if i := slices.IndexFunc(uncopied, inspect.TopicIn(img)); i >= 0 {
		return exit.Failed("delete it here, or add it to --exclude-topics of the mirror",
			"topic %s of the source is not copied, because another topic has its name here", uncopied[i])
	} else if len(uncopied) > 0 {
		return exit.Failed(FixUnseen, "the brokers have not created topic %s of the source", uncopied[0])
	}
	p.topics = topics
	p.following = slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return !img.IsMirrored(name) })
	return err
}

// checkShapes compares the ids, the partition counts and the configs. They do not follow after the promotion.
func (p *promotion) checkShapes(ctx context.Context) error {
	const fix = "repeat the command when the brokers have copied the change; they look every mirror.topics.interval.ms (30 s)"
	m := p.m
	for _, g := range slices.Backward(p.pairs) { // a topic's last partition gives its count
		if name := g.record.Topic; g.replaced() {
			return exit.Failed(fixDiverged, "the source has deleted topic %s", name)
		} else if t, _ := m.Image.TopicByName(name); !g.here.exists() {
			return exit.Failed(fix, "topic %s has %d partitions on the source, and %d here", name, g.number+1,
				t.NumPartitions())
		}
	}
	ours, theirs, err := m.configs(ctx, p.pairs)
	if err != nil {
		return err
	}
	for _, name := range p.following {
		differing := topicconfig.FromSource(theirs[name].Values, func(key string) string {
			if value, set := m.Image.ConfigValue(fsm.TopicResource(name), key); set {
				return value // as the source has spelled it
			}
			return ours[name].Values[key]
		}).Configs
		if len(differing) > 0 {
			return exit.Failed(fix, "topic %s has other configs on the source: %s", name,
				human.List(slices.Sorted(maps.Keys(differing))))
		}
	}
	return nil
}

// waitsFor says why a partition of the source is not completely here, or returns "". The source acknowledges a record
// with acks=1 before its high watermark covers it, so its log end counts.
func (p *pair) waitsFor() (string, error) {
	switch id, here, there := p.ID(), p.here, p.there; {
	case !here.exists():
		return fmt.Sprintf("%s does not exist here yet", id), nil
	case here.End > there.End:
		return "", exit.Failed(fixDiverged, "%s ends at offset %d here, but at %d on the source", id, here.End, there.End)
	case there.Stable < there.High:
		return fmt.Sprintf("%s has an open transaction at offset %d", id, there.Stable), nil
	case there.High < there.End:
		return fmt.Sprintf("%s is not replicated on the source from offset %d", id, there.High), nil
	case here.High < there.End:
		return fmt.Sprintf("%s is %s behind", id, human.Count(there.End-here.High, "offset")), nil
	}
	return "", nil
}

// settle waits until all partitions that the source has now are complete, and have not changed for quietFor.
func (p *promotion) settle(ctx context.Context) error {
	var waits []string
	since := map[inspect.PartitionID]time.Time{}
	for {
		asked := time.Now()
		pairs, err := p.m.describe(ctx, p.following)
		if err != nil && (len(waits) == 0 || time.Since(asked) > quietFor || ctx.Err() == nil) {
			return err
		} else if err != nil {
			break // the timeout has interrupted an ordinary look
		}
		p.pairs, waits = pairs, nil
		for _, g := range pairs {
			id := g.ID()
			if end, seen := p.ends[id]; !seen || end != g.there.End {
				p.ends[id], since[id] = g.there.End, time.Now()
			}
			text, err := g.waitsFor()
			if err != nil {
				return err
			} else if text == "" && asked.Sub(since[id]) < quietFor {
				text = fmt.Sprintf("%s may still get records", id)
			}
			if text != "" {
				waits = append(waits, text)
			}
		}
		if len(waits) == 0 {
			return nil
		}
		if p.o.Progress(StepWait, waits[0]); !sleep.For(ctx, pause) {
			break
		}
	}
	return exit.Failed("stop the producers on the source and end their transactions, or raise --timeout; "+
		"`skiff mirror status` shows whether the mirror can copy",
		"nothing was promoted after %s: %s", human.Duration(p.m.Cluster.Config().Timeout), human.List(waits))
}

// compare checks that equal offsets also mean equal records. A health report is seconds old, and lists only a few
// problems. It also repeats the checks of the topics, which may have changed during the wait.
func (p *promotion) compare(ctx context.Context) error {
	m, before := p.m, p.following
	if err := cmp.Or(m.Reload(ctx), p.choose(ctx)); err != nil {
		return err
	}
	if !slices.Equal(p.following, before) || slices.ContainsFunc(p.pairs, func(g *pair) bool {
		t, _ := m.Topic(g.record.Topic)
		return t.TopicID != g.here.TopicID
	}) {
		return exit.Failed("repeat the command", "the topics here have changed during the wait; nothing was promoted")
	}
	if err := p.checkShapes(ctx); err != nil {
		return err
	}
	pairs, err := m.comparable(ctx, p.following)
	if err != nil {
		return err
	}
	differing, err := eachLog(ctx, pairs, func(ctx context.Context, g *pair) (*string, error) {
		offset, err := g.diverged(ctx)
		if offset < 0 {
			return nil, err
		}
		return new(fmt.Sprintf("%s at offset %d", g.ID(), offset)), nil
	})
	if len(differing) > 0 {
		return exit.Failed(fixDiverged, "nothing was promoted, because the source has other records: %s",
			human.List(differing))
	}
	return err
}

// write names each topic by its id, so that the controller refuses one that was copied again since the checks.
func (p *promotion) write(ctx context.Context) error {
	m := p.m
	req := &controllerv1.PromoteTopicsRequest{
		Context: p.o.Context, Mirror: m.Name, SourceLost: m.Source == nil, ValidateOnly: p.o.DryRun,
	}
	for _, name := range p.following {
		t, _ := m.Topic(name)
		req.Topics = append(req.Topics, &controllerv1.KnownTopic{Name: name, TopicId: t.TopicID.Bytes()})
	}
	if len(req.Topics) == 0 {
		return nil
	}
	resp, err := m.Cluster.QuorumClient().PromoteTopics(ctx, req)
	if err != nil {
		return advice.QuorumError("promote", err)
	} else if refused := resp.GetError(); refused != nil {
		return exit.Failed(advice.ForCode(refused.GetCode()), "promote: %s", refused.GetMessage())
	}
	return nil
}

// awaitBrokers waits for every live broker, because any replica can become the leader. A heartbeat has the offset
// that the broker's partitions have applied.
func (p *promotion) awaitBrokers(ctx context.Context) error {
	_, err := p.m.Cluster.WithAdminAt(ctx, p.m.Image, func(ctx context.Context, a *inspect.Admin) error {
		for {
			if err := a.AwaitBrokers(ctx); err == nil || !sleep.For(ctx, pause) {
				return err
			}
		}
	})
	return err
}

// report reads where the partitions end, and what the source has got since.
func (p *promotion) report(ctx context.Context, r *Promotion) error {
	m := p.m
	logs, err := m.describeHere(ctx, p.topics)
	if err != nil {
		return err
	}
	r.Partitions, err = eachLog(ctx, flatten(logs), func(ctx context.Context, g Log) (*PromotedPartition, error) {
		end := &PromotedPartition{Topic: g.Topic, Partition: g.Number, EndOffset: g.End}
		if m.Source != nil {
			return end, nil
		}
		offset, ms, err := m.here.lastRecord(ctx, g, 0)
		if offset >= 0 {
			end.LastOffset, end.LastTime = &offset, human.Time(time.UnixMilli(ms))
		}
		return end, err
	})
	if m.Source == nil || err != nil {
		return err
	}
	if p.o.DryRun {
		r.Fences = p.fences(ctx)
	}
	r.LateWrites, err = m.lateWrites(ctx, p.topics, p.ends)
	return err
}

// fences leaves out a topic without an ACL. With allow.everyone.if.no.acl.found, its first one would stop all readers.
func (p *promotion) fences(ctx context.Context) []string {
	commands, src := []string{}, p.m.Source
	acls, err := src.acls(ctx)
	if err != nil && !errors.Is(err, kerr.SecurityDisabled) {
		p.m.warn("cannot suggest fences, because the source does not list its ACLs: %v", err)
	}
	for _, name := range p.topics {
		covering := slices.DeleteFunc(slices.Clone(acls), func(a fsm.ACL) bool { return !coversTopic(a, name) })
		if len(covering) > 0 && !slices.ContainsFunc(covering, IsFence) {
			commands = append(commands, "kafka-acls.sh --bootstrap-server "+advice.ShellQuote(strings.Join(src.Bootstrap, ","))+
				" --add --deny-principal 'User:*' --operation Write --topic="+name)
		}
	}
	return commands
}
