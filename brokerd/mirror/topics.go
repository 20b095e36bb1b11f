package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// topicsPerStep bounds the configs that are in memory, and the topics of one request to the controller.
	topicsPerStep = 100
	// controllerTimeout bounds that request.
	controllerTimeout = 30 * time.Second
	// partitionBytes is the memory of all brokers that a partition needs: twice that of three replicas.
	partitionBytes = 48 << 10
)

// topicFollower creates the topics of a mirror, and gives them the source's partition counts and configs. It never
// deletes one. Only the active broker with the lowest id does this work.
type topicFollower struct {
	cfg      *Config
	record   fsm.Mirror
	selector fsm.MirrorSelector
	source   *source.Cluster
	image    func() *fsm.Image
}

// round compares all topics once. The other brokers only test their connection, so that each reports a bad file before
// it leads a partition.
func (t *topicFollower) round(ctx context.Context) (problems []problem, err error) {
	img := t.image()
	if !isLowestActive(img, t.cfg.NodeID) {
		_, err := t.source.Topics(ctx, []string{})
		return nil, err
	}
	topics, err := t.source.Topics(ctx, nil)
	if err != nil {
		return nil, err
	}
	var names []string
	partitions, most := img.NumPartitions(), int(t.cfg.MemoryLimit/partitionBytes)*img.NumBrokers()
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		more := len(topics[name].Partitions)
		if here, exists := img.TopicByName(name); exists {
			more = max(more-int(here.NumPartitions()), 0)
		}
		switch follows, taken := t.wants(img, name, topics[name]); {
		case follows && more > 0 && most > 0 && partitions+more > most: // the brokers would run out of memory at each start
			problems = append(problems, problem{cause: causeTopicRefused, topic: name, detail: fmt.Sprintf(
				"the cluster would have %d partitions, and mirrors stop at %d; add brokers, or raise their memory limit",
				partitions+more, most)})
		case follows:
			names, partitions = append(names, name), partitions+more
		case taken:
			problems = append(problems, problem{cause: causeNameTaken, topic: name,
				detail: "a topic of this name exists here, and does not follow this mirror"})
		}
	}
	for some := range slices.Chunk(names, topicsPerStep) {
		found, err := t.step(ctx, some, topics)
		if problems = append(problems, found...); err != nil {
			return problems, err
		}
	}
	return problems, nil
}

func isLowestActive(img *fsm.Image, self int32) bool {
	for b := range img.Brokers() {
		if b.Active() {
			return b.ID == self
		}
	}
	return false
}

// wants reports whether a topic of the source is or should be mirrored, or whether another topic has taken its name.
func (t *topicFollower) wants(img *fsm.Image, name string, topic source.Topic) (follows, taken bool) {
	record, recorded := img.TopicMirror(name)
	_, exists := img.TopicByName(name)
	switch {
	case topic.Err != nil || len(topic.Partitions) == 0:
		return false, false
	case recorded && record.Mirror == t.record.Name:
		return !record.Promoted && record.SameSource(topic.ID), false // the partitions report a new topic id
	case topic.Internal || !t.selector.Topic(name) || fsm.CheckTopicName(name) != nil:
		return false, false
	}
	return !exists, exists
}

// step sends the controller those of the named topics that are missing or differ.
func (t *topicFollower) step(ctx context.Context, names []string, topics map[string]source.Topic) ([]problem, error) {
	configs, err := t.source.Configs(ctx, names)
	if err != nil {
		return nil, err
	}
	req := &controllerv1.FollowTopicsRequest{
		BrokerId: t.cfg.NodeID, BrokerEpoch: t.cfg.BrokerEpoch(), Mirror: t.record.Name,
		SourceClusterId: t.record.SourceClusterID, Context: &controllerv1.RequestContext{},
	}
	var problems []problem
	for _, name := range names {
		if err := configs[name].Err; err != nil {
			p := problemOf(fmt.Errorf("DescribeConfigs: %w", err))
			p.topic = name
			problems = append(problems, p)
		} else if t.mayBeAnotherTopic(name, topics[name], configs[name].Values) {
			problems = append(problems, problem{cause: causeTopicRefused, topic: name, detail: "the source now compacts it, " +
				"and has no topic id to show that it is the same topic; delete it here, and the mirror copies it again"})
		} else if change := t.change(name, topics[name], configs[name].Values); change != nil {
			req.Topics = append(req.Topics, change)
		}
	}
	if len(req.Topics) == 0 {
		return problems, nil
	}
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	resp, err := t.cfg.FollowTopics(ctx, req)
	if err != nil {
		return problems, fmt.Errorf("%w: create or change topics: %w", errLocal, err)
	}
	for _, result := range resp.GetTopics() {
		if failed := result.GetError(); failed != nil {
			problems = append(problems, problem{cause: causeTopicRefused, topic: result.GetName(), detail: failed.GetMessage()})
		}
	}
	return problems, nil
}

// mayBeAnotherTopic reports whether a source without topic ids has turned on compaction. It may have created the topic
// again, and the new policy would then remove records that exist only in the stopped copy.
func (t *topicFollower) mayBeAnotherTopic(name string, topic source.Topic, configs map[string]string) bool {
	const key = topicconfig.CleanupPolicy
	img := t.image()
	record, copied := img.TopicMirror(name)
	here, _ := img.ConfigValue(fsm.TopicResource(name), key)
	here = cmp.Or(here, topicconfig.Inherited(img, t.cfg.Static, name)(key))
	return copied && !record.Promoted && (record.SourceTopicID.IsZero() || fsm.UUID(topic.ID).IsZero()) &&
		strings.Contains(configs[key], "compact") && !strings.Contains(here, "compact")
}

// change returns what the controller needs to know of a topic, or nil if that is here as on the source.
func (t *topicFollower) change(name string, topic source.Topic, configs map[string]string) *controllerv1.SourceTopic {
	img := t.image()
	wanted := topicconfig.FromSource(configs, topicconfig.Inherited(img, t.cfg.Static, name))
	here, exists := img.TopicByName(name)
	if exists && int(here.NumPartitions()) >= len(topic.Partitions) &&
		len(wanted.Changes(img.Configs(fsm.TopicResource(name)))) == 0 {
		return nil
	}
	change := &controllerv1.SourceTopic{
		Name: name, NumPartitions: int32(len(topic.Partitions)), ReplicationFactor: cmp.Or(t.cfg.ReplicationFactor, -1),
	}
	if id := fsm.UUID(topic.ID); !id.IsZero() {
		change.SourceTopicId = id.Bytes()
	}
	for _, key := range slices.Sorted(maps.Keys(wanted.Configs)) {
		change.Configs = append(change.Configs, &controllerv1.TopicConfig{Key: key, Value: new(wanted.Configs[key])})
	}
	return change
}
