package inspect

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// ChangesCleanup reports whether a record changes a config that decides which records a broker keeps.
func ChangesCleanup(r *metadatav1.Record) bool {
	return slices.ContainsFunc([]string{
		topicconfig.RetentionMs, topicconfig.RetentionBytes, topicconfig.CleanupPolicy,
		topicconfig.MinCompactionLagMs, topicconfig.DeleteRetentionMs,
	}, func(key string) bool { return strings.HasSuffix(r.GetConfig().GetKey(), key) }) // a broker's key adds a prefix
}

// Deletions says for each topic which records the brokers delete after a change of configs. Without a change, it says
// what they delete when a restore is confirmed. A topic whose records cannot be counted is named too.
func (c *Cluster) Deletions(ctx context.Context, change []*metadatav1.Record) (r Result[[]string], _ error) {
	read, err := c.ImageAt(ctx, "")
	if err != nil {
		return r, err
	}
	f := &forecast{after: read.Value, statics: map[int32]topicconfig.Static{}, counts: map[PartitionID]recordCount{}}
	if len(change) > 0 {
		f.before = read.Value
		f.after, err = fsm.Advance(f.before, []*metadatav1.Batch{{Records: change}}, f.before.ControllerEpoch())
		if err != nil {
			return r, fmt.Errorf("apply the change to a copy of the metadata: %w", err)
		}
	}
	r.Warnings, err = c.WithAdminAt(ctx, read.Value, func(ctx context.Context, a *Admin) error {
		f.readStatics(ctx, a)
		f.findCuts()
		f.count(ctx, a)
		return nil
	})
	if err != nil {
		r.Warnings = append(r.Warnings, fmt.Sprint("cannot count records: ", err))
		f.findCuts()
	}
	for _, topic := range slices.Sorted(maps.Keys(f.cuts)) {
		r.Value = append(r.Value, f.describe(topic)...)
	}
	return r, nil
}

// forecast is one run of Deletions. It looks at every replica, because each broker can have its own defaults.
type forecast struct {
	// before is nil if nothing is deleted so far.
	before, after *fsm.Image
	// statics holds the configuration files of the brokers that respond.
	statics map[int32]topicconfig.Static
	// cuts is keyed by topic and broker.
	cuts map[string]map[int32]*cut
	// counts has the replica of each partition that loses the most.
	counts map[PartitionID]recordCount
}

// cut holds the limits that become stricter for a topic on one broker. The others are negative.
type cut struct {
	age   time.Duration
	bytes int64
	// compacts is true if compaction may remove records that it had to keep.
	compacts   bool
	partitions []PartitionID
}

// recordCount counts offsets, so it includes transaction markers and the gaps of compaction.
type recordCount struct{ beyond, all int64 }

func (f *forecast) readStatics(ctx context.Context, a *Admin) {
	requests := map[int32]kmsg.Request{}
	for b := range f.after.Brokers() {
		if !b.Fenced {
			resource := kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(b.ID)}
			requests[b.ID] = &kmsg.DescribeConfigsRequest{IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{resource}}
		}
	}
	responses, silent := AskEach[*kmsg.DescribeConfigsResponse](ctx, a, requests)
	a.warnSilent(silent)
	for broker, resp := range responses {
		f.statics[broker] = topicconfig.Static{}
		for _, r := range resp.Resources {
			if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
				a.Warnings = append(a.Warnings,
					fmt.Sprintf("cannot read the configs of broker %d; assuming the default retention: %v", broker, err))
			}
			maps.Copy(f.statics[broker], SynonymsOf(r)[topicconfig.SourceStatic])
		}
	}
}

func (f *forecast) findCuts() {
	f.cuts = map[string]map[int32]*cut{}
	for t := range f.after.Topics() {
		cuts := map[int32]*cut{}
		for n, p := range t.Partitions() {
			for _, broker := range p.Replicas {
				if cuts[broker] == nil {
					cuts[broker] = f.cutOf(t.Name(), f.statics[broker].On(broker))
				}
				if c := cuts[broker]; c.age >= 0 || c.bytes >= 0 {
					c.partitions = append(c.partitions, PartitionID{t.Name(), n})
				}
			}
		}
		f.cuts[t.Name()] = cuts
	}
}

func (f *forecast) cutOf(topic string, static topicconfig.Static) *cut {
	was, now := topicconfig.Settings{}, topicconfig.Of(f.after, static, topic)
	c := &cut{age: -1, bytes: -1, compacts: now.Compact && !fsm.IsInternalTopic(topic)}
	if f.before != nil { // the controller's dry run names the topics that become compacted
		was = topicconfig.Of(f.before, static, topic)
		c.compacts = now.Compact &&
			(stricter(was.CompactionLagMin, now.CompactionLagMin) || stricter(was.DeleteRetention, now.DeleteRetention))
	}
	if now.Delete && (!was.Delete || stricter(was.Retention, now.Retention)) {
		c.age = now.Retention
	}
	if now.Delete && (!was.Delete || stricter(was.RetentionBytes, now.RetentionBytes)) {
		c.bytes = now.RetentionBytes
	}
	return c
}

// stricter compares two limits. A negative value means no limit.
func stricter[T ~int64](was, now T) bool { return now >= 0 && (was < 0 || now < was) }

// count asks each replica how many records are beyond its limits. For a size it assumes records of equal size.
func (f *forecast) count(ctx context.Context, a *Admin) {
	held, byAge := map[int32][]PartitionID{}, map[time.Duration]map[int32][]PartitionID{}
	for _, cuts := range f.cuts {
		for broker, c := range cuts {
			if f.statics[broker] == nil || len(c.partitions) == 0 {
				continue
			}
			if byAge[c.age] == nil {
				byAge[c.age] = map[int32][]PartitionID{}
			}
			held[broker], byAge[c.age][broker] = append(held[broker],
				c.partitions...), append(byAge[c.age][broker], c.partitions...)
		}
	}
	starts := a.replicaOffsets(ctx, held, OffsetStart, debugReplica)
	kept := maps.Clone(starts) // the first record that is young enough
	for age, wanted := range byAge {
		if age >= 0 {
			maps.Copy(kept, a.replicaOffsets(ctx, wanted, max(time.Now().Add(-age).UnixMilli(), 0), debugReplica))
		}
	}
	dirs, silent := AskEach[*kmsg.DescribeLogDirsResponse](ctx, a, logDirsRequests(held))
	a.warnSilent(silent)
	logs := map[int32]map[PartitionID]ReplicaLog{}
	for broker, resp := range dirs {
		logs[broker] = maps.Collect(logsIn(resp))
	}
	for id, o := range a.replicaOffsets(ctx, held, OffsetEnd, debugReplica) {
		start, first, end := a.known(starts[id]), a.known(kept[id]), a.known(o)
		limit, size := f.cuts[id.Topic][id.broker].bytes, logs[id.broker][id.PartitionID].SizeBytes
		if start == nil || first == nil || end == nil || limit >= 0 && size == nil {
			continue
		}
		if *first < 0 {
			first = end
		}
		beyond, all, other := *first-*start, *end-*start, f.counts[id.PartitionID]
		if limit >= 0 && *size > limit {
			beyond = max(beyond, all-int64(float64(all)*float64(limit)/float64(*size)))
		}
		f.counts[id.PartitionID] = recordCount{max(beyond, other.beyond), max(all, other.all)}
	}
}

func (f *forecast) describe(topic string) (lines []string) {
	rules, partitions, compacts := map[string]bool{}, map[PartitionID]bool{}, false
	for broker, c := range f.cuts[topic] {
		known := f.statics[broker] != nil // otherwise the limits are guessed
		if known && c.age >= 0 {
			rules[fmt.Sprintf("retention.ms=%d (%s)", c.age.Milliseconds(), human.Duration(c.age))] = true
		}
		if known && c.bytes >= 0 {
			rules[fmt.Sprintf("retention.bytes=%d (%s)", c.bytes, human.Bytes(c.bytes))] = true
		}
		for _, id := range c.partitions {
			partitions[id] = true
		}
		compacts = compacts || c.compacts
	}
	var beyond, all, unknown int64
	for id := range partitions {
		n, counted := f.counts[id]
		if beyond, all = beyond+n.beyond, all+n.all; !counted {
			unknown++
		}
	}
	rule := strings.Join(slices.Sorted(maps.Keys(rules)), " or ")
	if beyond > 0 {
		lines = append(lines, fmt.Sprintf("topic %s: %s deletes about %s of %s",
			topic, rule, human.Number(beyond), human.Count(all, "record")))
	}
	if unknown > 0 {
		lines = append(lines, fmt.Sprintf("topic %s: retention may delete records in %s that could not be counted",
			topic, human.Count(unknown, "partition")))
	}
	if compacts {
		lines = append(lines,
			fmt.Sprintf("topic %s: compaction removes older values and tombstones that it has kept so far", topic))
	}
	return lines
}
