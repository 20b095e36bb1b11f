package migrate

import (
	"cmp"
	"context"
	"strings"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// pair is one partition on both sides. A side that lacks it has the zero Log.
type pair struct {
	m           *Mirror
	record      fsm.TopicMirror
	number      int32
	here, there Log
	// compacted means that either side compacts the topic. Only [Mirror.comparable] sets it.
	compacted bool
}

// ID returns the name of the partition.
func (p *pair) ID() inspect.PartitionID {
	return inspect.PartitionID{Topic: p.record.Topic, Partition: p.number}
}

// describe returns the partitions that either side has, in order, and at least one of each topic. It reads this cluster
// first, so that a copy is never ahead of what it reads of the source.
func (m *Mirror) describe(ctx context.Context, topics []string) (pairs []*pair, _ error) {
	if len(topics) == 0 {
		return nil, nil
	}
	here, err := m.describeHere(ctx, topics)
	if err != nil {
		return nil, err
	}
	there, err := m.Source.Describe(ctx, topics)
	if err != nil {
		return nil, err
	}
	for _, name := range topics {
		record, _ := m.Topic(name)
		for n := range int32(max(len(here[name]), len(there[name]), 1)) {
			pairs = append(pairs, &pair{m: m, record: record, number: n, here: at(here[name], n), there: at(there[name], n)})
		}
	}
	return pairs, nil
}

// comparable is like describe, and also reads whether the topics are compacted.
func (m *Mirror) comparable(ctx context.Context, topics []string) ([]*pair, error) {
	pairs, err := m.describe(ctx, topics)
	if err != nil || len(pairs) == 0 {
		return nil, err
	}
	here, there, err := m.configs(ctx, pairs)
	for _, p := range pairs {
		const key = topicconfig.CleanupPolicy
		p.compacted = strings.Contains(here[p.record.Topic].Values[key]+there[p.record.Topic].Values[key], "compact")
	}
	return pairs, err
}

// configs returns the effective configs of the topics that both sides have.
func (m *Mirror) configs(ctx context.Context, pairs []*pair) (here, there map[string]source.Configs, _ error) {
	var topics []string
	for _, p := range pairs {
		if p.number == 0 && p.here.exists() && p.there.exists() {
			topics = append(topics, p.record.Topic)
		}
	}
	here, failed := m.here.configs(ctx, topics)
	there, err := m.Source.configs(ctx, topics)
	return here, there, cmp.Or(failed, err)
}

// replaced reports whether the source has deleted the partition that was copied.
func (p *pair) replaced() bool { return !p.there.exists() || !p.record.SameSource(p.there.TopicID) }

// compareTail compares the last records before an offset, as the brokers do (I39).
func (p *pair) compareTail(ctx context.Context, to int64) (committed.Result, error) {
	return committed.CompareTail(ctx, p.m.here.side(p.here, tailBytes), p.m.Source.side(p.there, tailBytes),
		committed.Options{To: to, Compacted: p.compacted, Markers: true, PlainBytesMax: batchBytesMax})
}

// diverged returns the offset from which the source does not continue a mirrored partition, or -1.
func (p *pair) diverged(ctx context.Context) (int64, error) {
	if p.replaced() {
		return 0, nil
	} else if p.there.End < p.here.High {
		return p.there.End, nil
	}
	r, err := p.compareTail(ctx, min(p.here.Stable, p.there.Stable))
	if r.Difference == committed.None {
		return -1, err
	}
	return r.Offset, err
}
