package inspect

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect/lag"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
)

// endAttempts limits the requests to a partition whose leader has just changed.
const endAttempts = 4

// namedTopicsMax limits the names in a Metadata request. Members can subscribe to any number of invented topics, and
// a broker refuses a request that is too large.
const namedTopicsMax = 1000

// topicLeaders has the id of a topic, and the leader of each partition or -1.
type topicLeaders struct {
	id      [16]byte
	leaders []int32
}

// metadataOf returns the brokers and the named topics. It bypasses the client's cache, which can be 5 s old.
func (a *Admin) metadataOf(ctx context.Context, topics []string) (*kmsg.MetadataResponse, error) {
	req, wanted := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}, map[string]bool{}
	for _, name := range topics {
		req.Topics, wanted[name] = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name}), true
	}
	if len(topics) > namedTopicsMax {
		req.Topics = nil // all
	}
	resp, err := req.RequestWith(ctx, a.Kafka)
	if err == nil {
		resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.Topic == nil || !wanted[*t.Topic] })
	}
	return resp, err
}

// leadersIn leaves out the topics that are missing or denied.
func leadersIn(resp *kmsg.MetadataResponse) map[string]topicLeaders {
	topics := map[string]topicLeaders{}
	for _, t := range resp.Topics {
		if t.Topic == nil || t.ErrorCode != 0 {
			continue
		}
		leaders := make([]int32, len(t.Partitions))
		for _, p := range t.Partitions {
			if p.Partition >= 0 && int(p.Partition) < len(leaders) {
				leaders[p.Partition] = p.Leader
			}
		}
		topics[*t.Topic] = topicLeaders{t.TopicID, leaders}
	}
	return topics
}

// leadersByPartition returns the argument of [Admin.OffsetsAt] for whole topics.
func leadersByPartition(topics map[string]topicLeaders) map[PartitionID]int32 {
	leaders := map[PartitionID]int32{}
	for name, t := range topics {
		for n, leader := range t.leaders {
			leaders[PartitionID{name, int32(n)}] = leader
		}
	}
	return leaders
}

// endsOf returns the leaders and high watermarks of topics. It asks again where a leader has just changed.
func (a *Admin) endsOf(ctx context.Context, names []string) (map[string]topicLeaders, map[PartitionID]Offset, error) {
	topics, ends := map[string]topicLeaders{}, map[PartitionID]Offset{}
	for attempt := 1; len(names) > 0; attempt++ {
		resp, err := a.metadataOf(ctx, names)
		if err != nil {
			return nil, nil, err
		}
		found, again := leadersIn(resp), map[string]bool{}
		maps.Copy(topics, found)
		for id, end := range a.OffsetsAt(ctx, leadersByPartition(found), OffsetEnd) {
			if ends[id] = end; kerr.IsRetriable(end.Err) && found[id.Topic].leaders[id.Partition] >= 0 {
				again[id.Topic] = true
			}
		}
		if names = slices.Collect(maps.Keys(again)); len(names) > 0 && (attempt == endAttempts || !sleep.For(ctx, pollInterval)) {
			break
		}
	}
	return topics, ends, nil
}

// readEnds adds the partitions that the groups read but have not committed, and the offsets of all logs. It runs after
// the committed offsets were read, so that a lag is negative only if a commit is beyond the end.
func (a *Admin) readEnds(ctx context.Context, groups []*lag.Group) (map[string]topicLeaders, error) {
	names := map[string]bool{}
	for _, g := range groups {
		for _, o := range g.Offsets {
			names[o.Topic] = true
		}
		maps.Copy(names, g.Subscribed())
	}
	maps.DeleteFunc(names, func(name string, _ bool) bool { return fsm.CheckTopicName(name) != nil })
	topics, ends, err := a.endsOf(ctx, slices.Collect(maps.Keys(names)))
	if err != nil {
		return nil, err
	}
	lagging := map[PartitionID]int32{}
	for _, g := range groups {
		addUncommitted(g, topics)
		for i := range g.Offsets {
			o := &g.Offsets[i]
			id := PartitionID{o.Topic, o.Partition}
			end, found := ends[id]
			if !found {
				continue
			}
			leader := topics[o.Topic].leaders[o.Partition]
			if o.Offline = leader < 0; end.Err == nil {
				o.End, o.Stable = new(end.Offset), end.Offset
			}
			if o.End != nil && *cmp.Or(o.Committed, new(int64)) < *o.End {
				lagging[id] = leader
			}
		}
	}
	starts, stables := a.OffsetsAt(ctx, lagging, OffsetStart), a.OffsetsAt(ctx, lagging, OffsetStable)
	for _, g := range groups {
		for i := range g.Offsets {
			o := &g.Offsets[i]
			if start, found := starts[PartitionID{o.Topic, o.Partition}]; found && start.Err == nil {
				if o.Start = start.Offset; o.Committed == nil {
					o.Uncommitted = max(*o.End-o.Start, 0)
				}
			} else if found && o.Committed == nil {
				o.End = nil // the number of records is unknown
			}
			if stable, found := stables[PartitionID{o.Topic, o.Partition}]; found && stable.Err == nil {
				o.Stable = min(o.Stable, stable.Offset)
			}
		}
	}
	return topics, nil
}

func addUncommitted(g *lag.Group, topics map[string]topicLeaders) {
	committed, used := g.Offsets, g.Subscribed()
	for _, o := range committed {
		used[o.Topic] = true
	}
	for topic := range used {
		for n := range topics[topic].leaders {
			o := lag.Offset{Topic: topic, Partition: int32(n)}
			if _, found := slices.BinarySearchFunc(committed, o, lag.CompareOffsets); !found {
				g.Offsets = append(g.Offsets, o)
			}
		}
	}
	slices.SortFunc(g.Offsets, lag.CompareOffsets)
}
