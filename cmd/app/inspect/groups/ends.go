package groups

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
)

// endAttempts limits the requests to a partition whose leader has just changed.
const endAttempts = 4

// endsOf returns the leaders and high watermarks of topics. It asks again where a leader has just changed.
func endsOf(ctx context.Context, a *inspect.Admin, names []string) (map[string]inspect.TopicLeaders, map[inspect.PartitionID]inspect.Offset, error) {
	topics, ends := map[string]inspect.TopicLeaders{}, map[inspect.PartitionID]inspect.Offset{}
	for attempt := 1; len(names) > 0; attempt++ {
		resp, err := a.MetadataOf(ctx, names)
		if err != nil {
			return nil, nil, err
		}
		found, again := inspect.LeadersIn(resp), map[string]bool{}
		maps.Copy(topics, found)
		for id, end := range a.OffsetsAt(ctx, inspect.LeadersByPartition(found), inspect.OffsetEnd) {
			if ends[id] = end; kerr.IsRetriable(end.Err) && found[id.Topic].Leaders[id.Partition] >= 0 {
				again[id.Topic] = true
			}
		}
		if names = slices.Collect(maps.Keys(again)); len(names) > 0 && (attempt == endAttempts || !sleep.For(ctx, inspect.PollInterval)) {
			break
		}
	}
	return topics, ends, nil
}

// readEnds adds the partitions that the groups read but have not committed, and the offsets of all logs. It runs after
// the committed offsets were read, so that a lag is negative only if a commit is beyond the end.
func readEnds(ctx context.Context, a *inspect.Admin, groups []*lag.Group) (map[string]inspect.TopicLeaders, error) {
	names := map[string]bool{}
	for _, g := range groups {
		for _, o := range g.Offsets {
			names[o.Topic] = true
		}
		maps.Copy(names, g.Subscribed())
	}
	maps.DeleteFunc(names, func(name string, _ bool) bool { return fsm.CheckTopicName(name) != nil })
	topics, ends, err := endsOf(ctx, a, slices.Collect(maps.Keys(names)))
	if err != nil {
		return nil, err
	}
	lagging := map[inspect.PartitionID]int32{}
	for _, g := range groups {
		addUncommitted(g, topics)
		for i := range g.Offsets {
			o := &g.Offsets[i]
			id := inspect.PartitionID{Topic: o.Topic, Partition: o.Partition}
			end, found := ends[id]
			if !found {
				continue
			}
			leader := topics[o.Topic].Leaders[o.Partition]
			if o.Offline = leader < 0; end.Err == nil {
				o.End, o.Stable = new(end.Offset), end.Offset
			}
			if o.End != nil && *cmp.Or(o.Committed, new(int64)) < *o.End {
				lagging[id] = leader
			}
		}
	}
	starts, stables := a.OffsetsAt(ctx, lagging, inspect.OffsetStart), a.OffsetsAt(ctx, lagging, inspect.OffsetStable)
	for _, g := range groups {
		for i := range g.Offsets {
			o := &g.Offsets[i]
			if start, found := starts[inspect.PartitionID{Topic: o.Topic, Partition: o.Partition}]; found && start.Err == nil {
				if o.Start = start.Offset; o.Committed == nil {
					o.Uncommitted = max(*o.End-o.Start, 0)
				}
			} else if found && o.Committed == nil {
				o.End = nil // the number of records is unknown
			}
			if stable, found := stables[inspect.PartitionID{Topic: o.Topic, Partition: o.Partition}]; found && stable.Err == nil {
				o.Stable = min(o.Stable, stable.Offset)
			}
		}
	}
	return topics, nil
}

func addUncommitted(g *lag.Group, topics map[string]inspect.TopicLeaders) {
	committed, used := g.Offsets, g.Subscribed()
	for _, o := range committed {
		used[o.Topic] = true
	}
	for topic := range used {
		for n := range topics[topic].Leaders {
			o := lag.Offset{Topic: topic, Partition: int32(n)}
			if _, found := slices.BinarySearchFunc(committed, o, lag.CompareOffsets); !found {
				g.Offsets = append(g.Offsets, o)
			}
		}
	}
	slices.SortFunc(g.Offsets, lag.CompareOffsets)
}
