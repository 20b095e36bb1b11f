package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// The keys of the changes that are not configs.
const (
	KeyState             = "state"
	KeyPartitions        = "partitions"
	KeyReplicationFactor = "replication_factor"
)

func appears() *Change { return &Change{Key: KeyState, Old: new("absent"), New: new("present")} }

func disappears() *Change { return &Change{Key: KeyState, Old: new("present"), New: new("absent")} }

func (b *builder) topics() {
	for _, name := range slices.Sorted(maps.Keys(b.want.Topics)) {
		b.topic(fsm.TopicResource(name), b.want.Topics[name])
	}
	for _, name := range slices.Sorted(maps.Keys(b.have.Topics)) {
		if _, listed := b.want.Topics[name]; !listed && !b.have.Topics[name].Internal {
			b.unlisted(manifest.Topics, fsm.TopicResource(name))
		}
	}
}

// unlisted names an object that the reader of the file might expect to disappear.
func (b *builder) unlisted(k manifest.Kind, object fmt.Stringer) {
	if b.want.Covers(object) || b.want.Unscoped != "" && slices.Contains(b.want.Kinds, k) {
		b.plan.Unlisted = append(b.plan.Unlisted, object.String())
	}
}

func (b *builder) topic(r fsm.ConfigResource, want manifest.Topic) {
	live, exists := b.have.Topics[r.Name]
	switch {
	case exists && !want.ID.IsZero() && want.ID != live.ID:
		b.skip(b.step(Undelete, r, appears()),
			fmt.Sprintf("`skiff topic undelete --id %s --name %s-old` recovers the old topic beside the new one",
				want.ID, r.Name),
			"the name now has the id %s, not %s; a producer may have auto-created it", live.ID, want.ID)
	case live.Mirror != "": // it follows the source, and the mirror would copy it again after a deletion
		b.plan.Mirrored = append(b.plan.Mirrored, r.String())
	case want.Absent && exists:
		gone := disappears()
		gone.Risk, gone.Loss = "the topic is deleted", &Loss{Topics: []string{r.Name}}
		b.add(b.step(Delete, r, gone), &controllerv1.DeletableTopic{TopicId: live.ID.Bytes()})
	case want.Absent:
	case !exists && want.ID.IsZero():
		b.create(r, want)
	case !exists || live.Deleted:
		b.undelete(r, want, live)
	default:
		b.update(r, want, live)
	}
}

func (b *builder) create(r fsm.ConfigResource, want manifest.Topic) {
	s := b.step(Create, r, appears())
	item := &controllerv1.CreatableTopic{
		Name: r.Name, NumPartitions: cmp.Or(want.Partitions, -1), ReplicationFactor: cmp.Or(want.ReplicationFactor, -1),
	}
	if want.Partitions > 0 {
		s.Changes = append(s.Changes, &Change{Key: KeyPartitions, New: new(fmt.Sprint(want.Partitions))})
	}
	if want.ReplicationFactor > 0 {
		s.Changes = append(s.Changes, &Change{Key: KeyReplicationFactor, New: new(fmt.Sprint(want.ReplicationFactor))})
	}
	for _, c := range b.configChanges(r, nil) {
		s.Changes = append(s.Changes, c)
		item.Configs = append(item.Configs, &controllerv1.TopicConfig{Key: c.Key, Value: c.New})
	}
	if b.allowsMinISR(s, want.ReplicationFactor) {
		b.add(s, item)
	}
}

// undelete gives the topic its configs in the same request. It may have been deleted with a retention that would remove
// its records at once. live is empty if there has been no dry run.
func (b *builder) undelete(r fsm.ConfigResource, want manifest.Topic, live manifest.LiveTopic) {
	s := b.step(Undelete, r, appears())
	var configs []*Change
	if live.Deleted {
		configs = b.configChanges(r, b.have.Configs[r])
	}
	s.Changes = append(s.Changes, configs...)
	if want.ReplicationFactor > 0 && want.ReplicationFactor < live.LastFactor {
		s.Changes = append(s.Changes, factorChange(live.LastFactor, want.ReplicationFactor))
	}
	changes, after := b.applyChanges(r, configs)
	item := &controllerv1.UndeleteTopicRequest{
		TopicId: want.ID.Bytes(), Name: r.Name, ReplicationFactor: want.ReplicationFactor, ConfigChanges: changes,
	}
	if !b.add(s, item) || !live.Deleted {
		return
	}
	b.after[r] = after
	b.grow(r, want, live)
	if least, _ := live.Factors(); least < want.ReplicationFactor {
		b.skip(b.step(Move, r, &Change{Key: KeyReplicationFactor}), "start more brokers, then apply the file again",
			"it needs %d replicas, but only %d brokers can have one", want.ReplicationFactor, least)
	}
}

func (b *builder) update(r fsm.ConfigResource, want manifest.Topic, live manifest.LiveTopic) {
	factor, _ := live.Factors()
	if want.ReplicationFactor > 0 && b.move(r, live, want.ReplicationFactor) {
		factor = want.ReplicationFactor
	}
	if s := b.step(Configure, r, b.configChanges(r, b.have.Configs[r])...); b.allowsMinISR(s, factor) {
		b.configure(r, s)
	}
	b.grow(r, want, live)
}

func (b *builder) grow(r fsm.ConfigResource, want manifest.Topic, live manifest.LiveTopic) {
	has := int32(len(live.Partitions))
	if want.Partitions == 0 || want.Partitions == has {
		return
	}
	change := &Change{Key: KeyPartitions, Old: new(fmt.Sprint(has)), New: new(fmt.Sprint(want.Partitions))}
	if s := b.step(Grow, r, change); want.Partitions < has {
		b.impossible(s, fmt.Sprintf("keep `partitions: %d`, or copy the records to a new topic", has),
			"it has %d partitions and cannot shrink to %d", has, want.Partitions)
	} else {
		change.Risk = "keys move to other partitions, and partitions cannot be removed again"
		b.add(s, &controllerv1.GrowingTopic{Name: r.Name, Count: want.Partitions})
	}
}

// allowsMinISR applies the controller's limit of min.insync.replicas. A dry run cannot do that, because earlier steps
// may raise the limit. factor is 0 if it is unknown.
func (b *builder) allowsMinISR(s *Step, factor int32) bool {
	i := slices.IndexFunc(s.Changes, func(c *Change) bool {
		return c.Key == topicconfig.MinInSyncReplicas && c.New != nil
	})
	if i < 0 || factor == 0 {
		return true
	}
	n := number(*s.Changes[i].New)
	if n <= int64(factor) {
		return true
	}
	for _, broker := range b.brokerIDs() {
		inherited, _ := b.effective(b.after, fsm.BrokerResource(""), topicconfig.MinInSyncReplicas, broker)
		if n <= number(inherited) {
			return true
		}
	}
	b.impossible(s, "lower it, or raise replication_factor", "%s=%d is larger than the replication factor %d",
		topicconfig.MinInSyncReplicas, n, factor)
	return false
}
