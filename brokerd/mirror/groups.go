package mirror

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/lag"
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/fsm"
)

const (
	// groupsPerRequest bounds a response of the source, and storesMax the groups that wait for their log at once.
	groupsPerRequest, storesMax = 32, 16
	// stepBytes bounds the offsets that are read before they are stored, and groupIDBytesMax the id in each record.
	stepBytes, groupIDBytesMax = 2 << 20, 1024
	// leadersTimeout bounds the wait for the high watermarks.
	leadersTimeout = 5 * time.Second
	// groupProblemsMax bounds the problems of a round.
	groupProblemsMax = 1000
)

// Coordinator is the part of this broker that stores group offsets.
type Coordinator struct {
	// Coordinates and Copy are those of group.Coordinator.
	Coordinates func(group string) bool
	Copy        func(context.Context, *state.Copy) *state.CopyResult
	// CreateTopic creates __consumer_offsets. A cluster that only mirrors has no client that would cause that.
	CreateTopic func(context.Context) error
	// Leaders configures the requests for high watermarks.
	Leaders lag.Config
	// BytesMax bounds the memory of the offsets that one mirror copies to this broker (I20).
	BytesMax int
}

// groupCopier copies the offsets of the groups that this broker coordinates. Package group/state has the rule for
// storing them (I38).
type groupCopier struct {
	cfg      *Config
	name     string
	selector fsm.MirrorSelector
	source   *source.Cluster
	image    func() *fsm.Image
	leaders  *lag.Leaders
	seen     *seenGroups

	// The following belong to one round. step holds what is read and not yet stored, and stepSize its bytes.
	problems []problem
	step     []*state.Copy
	stepSize int
}

// round copies all groups once. One broker of the source that fails does not stop the others.
func (c *groupCopier) round(ctx context.Context) ([]problem, error) {
	if _, err := c.source.Topics(ctx, []string{}); err != nil { // it updates the list of brokers
		return nil, err
	}
	c.problems = nil
	c.seen.trim(c.image(), time.Now())
	_, hasTopic := c.image().TopicByName(fsm.OffsetsTopic)
	for _, broker := range c.source.Brokers() {
		ids := c.list(ctx, broker)
		if !hasTopic && len(ids) > 0 && isLowestActive(c.image(), c.cfg.NodeID) {
			if err := c.cfg.Groups.CreateTopic(ctx); err != nil {
				c.report("", "create %s in this cluster: %v", fsm.OffsetsTopic, err)
			}
			break
		}
		c.copy(ctx, broker, slices.DeleteFunc(ids, func(id string) bool { return !c.cfg.Groups.Coordinates(id) }))
	}
	return append(c.problems, c.seen.onBothSides(c.cfg.Groups.Coordinates, time.Now())...), nil
}

func (c *groupCopier) report(group, format string, args ...any) {
	if len(c.problems) < groupProblemsMax {
		c.problems = append(c.problems,
			problem{cause: causeGroupOffsets, group: brief(group), detail: brief(fmt.Sprintf(format, args...))})
	}
}

// list returns the selected groups of one broker of the source. The order is random, so that a group that ends a round
// does not always hide the same others.
func (c *groupCopier) list(ctx context.Context, broker int32) (ids []string) {
	groups, err := c.source.Groups(ctx, broker)
	if err != nil {
		c.report("", "list the groups of the source's broker %d: %v", broker, err)
	}
	for _, g := range groups {
		if g.GroupType != "share" && c.selector.Group(g.Group) {
			ids = append(ids, g.Group)
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids
}

// copy reads and stores groups of one broker of the source.
func (c *groupCopier) copy(ctx context.Context, broker int32, ids []string) {
	defer c.store(ctx)
	for n := groupsPerRequest; len(ids) > 0; {
		groups, err := c.source.GroupOffsets(ctx, broker, ids[:min(n, len(ids))])
		if err != nil && n == 1 {
			c.report("", "read the offsets of group %.200q from the source's broker %d: %v", ids[0], broker, err)
			return
		} else if err != nil {
			n = 1 // the response may have been too large
		}
		for _, g := range groups {
			if c.add(g); c.stepSize >= stepBytes {
				c.store(ctx)
			}
		}
		ids = ids[len(groups):]
	}
}

// add adds a group's stable offsets in mirrored partitions to the step.
func (c *groupCopier) add(g kmsg.OffsetFetchResponseGroup) {
	if g.ErrorCode != 0 && g.ErrorCode != kerr.GroupIDNotFound.Code {
		c.report(g.Group, "read its offsets from the source: %v", kerr.ErrorForCode(g.ErrorCode))
		return
	}
	img, offsets := c.image(), map[state.Partition]state.SourceOffset{}
	for _, t := range g.Topics {
		record, _ := img.TopicMirror(t.Topic)
		topic, exists := img.Topic(record.TopicID)
		if !exists || record.Promoted || record.Mirror != c.name {
			continue
		}
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 || p.Offset < 0 || p.Partition < 0 || p.Partition >= topic.NumPartitions() {
				continue
			}
			o := state.SourceOffset{Partition: state.Partition{Topic: record.Topic, Number: p.Partition}}
			o.Offset = state.Offset{Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, TopicID: record.TopicID}
			if p.Metadata != nil {
				o.Metadata = *p.Metadata
			}
			offsets[o.Partition] = o
		}
	}
	if len(offsets) > 0 && len(g.Group) > groupIDBytesMax {
		c.report(g.Group, "its id has %d bytes, want at most %d", len(g.Group), groupIDBytesMax)
	} else if len(offsets) > 0 {
		c.step = append(c.step, &state.Copy{Group: g.Group, Offsets: slices.Collect(maps.Values(offsets))})
		for _, o := range offsets {
			c.stepSize += offsetBytes + len(g.Group) + len(o.Metadata)
		}
	}
}

// store passes the step to the coordinator.
func (c *groupCopier) store(ctx context.Context) {
	step := c.step
	c.step, c.stepSize = nil, 0
	c.limit(ctx, step)
	var storing errgroup.Group
	storing.SetLimit(storesMax)
	results := make([]*state.CopyResult, len(step))
	for i, req := range step {
		if !c.seen.admit(req, c.cfg.Groups.BytesMax, time.Now()) {
			c.report("",
				"the offsets need more than %d bytes on this broker; select fewer groups with `skiff mirror alter %s --groups RE`",
				c.cfg.Groups.BytesMax, c.name)
		}
		storing.Go(func() error { results[i] = c.cfg.Groups.Copy(ctx, req); return nil })
	}
	_ = storing.Wait() // the results have the errors
	for i, result := range results {
		if result.ErrorCode != 0 {
			c.report(step[i].Group, "store its offsets in this cluster: %v", kerr.ErrorForCode(result.ErrorCode))
			continue
		}
		if c.seen.stored(step[i], result.Held, time.Now()); result.MetadataDropped {
			c.report(step[i].Group, "its offsets are copied without their metadata; raise offset.metadata.max.bytes")
		}
	}
}

// limit sets the high watermarks, and drops the offsets of partitions that are not being copied. Their leaders report
// why. The offsets were read first, so those of a topic that the source has replaced find its partitions stopped.
func (c *groupCopier) limit(ctx context.Context, step []*state.Copy) {
	if len(step) == 0 {
		return
	}
	highs := map[fsm.PartitionID]int64{}
	for _, req := range step {
		for _, o := range req.Offsets {
			highs[idOf(o)] = -1
		}
	}
	ctx, cancel := context.WithTimeout(ctx, leadersTimeout)
	defer cancel()
	if err := c.leaders.HighWatermarks(ctx, c.image(), highs); err != nil {
		c.report("", "read high watermarks in this cluster: %v", err)
	}
	for _, req := range step {
		for i, o := range req.Offsets {
			req.Offsets[i].High = highs[idOf(o)]
		}
		req.Offsets = slices.DeleteFunc(req.Offsets, func(o state.SourceOffset) bool { return o.High < 0 })
	}
}

func idOf(o state.SourceOffset) fsm.PartitionID {
	return fsm.PartitionID{Topic: o.TopicID, Partition: o.Number}
}
