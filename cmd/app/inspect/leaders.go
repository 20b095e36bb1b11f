package inspect

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// LeaderlessWarning warns if a partition of a coordinator's topic has no leader, because no broker lists its ids then.
// If img is nil, it asks a broker, which needs Describe on the topic.
func (a *Admin) LeaderlessWarning(ctx context.Context, img *fsm.Image, topic string) []string {
	var leaders []int32
	if img == nil {
		resp, err := a.MetadataOf(ctx, []string{topic})
		if err != nil {
			return []string{fmt.Sprintf("the list may be incomplete: cannot read the leaders of %s: %v", topic, err)}
		}
		leaders = LeadersIn(resp)[topic].Leaders
	} else if t, exists := img.TopicByName(topic); exists {
		for _, p := range t.Partitions() {
			leaders = append(leaders, p.Leader)
		}
	}
	if n := slices.Index(leaders, fsm.NoLeader); n >= 0 {
		return []string{fmt.Sprintf("the list may be incomplete: %s-%d has no leader", topic, n)}
	}
	return nil
}

// namedTopicsMax limits the names in a Metadata request. Members can subscribe to any number of invented topics, and
// a broker refuses a request that is too large.
const namedTopicsMax = 1000

// TopicLeaders has the id of a topic, and the leader of each partition or -1.
type TopicLeaders struct {
	ID      [16]byte
	Leaders []int32
	// Mirror is the mirror that the topic follows, or "".
	Mirror string
}

// MetadataOf returns the brokers and the named topics. It bypasses the client's cache, which can be 5 s old.
func (a *Admin) MetadataOf(ctx context.Context, topics []string) (*kmsg.MetadataResponse, error) {
	req, wanted := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}, map[string]bool{}
	for _, name := range topics {
		req.Topics, wanted[name] = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name}), true
	}
	if len(topics) > namedTopicsMax {
		req.Topics = nil // all
	}
	resp, err := wire.AskForMirrors(req).RequestWith(ctx, a.Kafka)
	if err == nil {
		resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.Topic == nil || !wanted[*t.Topic] })
	}
	return resp, err
}

// LeadersIn leaves out the topics that are missing or denied.
func LeadersIn(resp *kmsg.MetadataResponse) map[string]TopicLeaders {
	topics := map[string]TopicLeaders{}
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
		topics[*t.Topic] = TopicLeaders{t.TopicID, leaders, wire.MirrorOf(&t)}
	}
	return topics
}

// LeadersByPartition returns the argument of [Admin.OffsetsAt] for whole topics.
func LeadersByPartition(topics map[string]TopicLeaders) map[PartitionID]int32 {
	leaders := map[PartitionID]int32{}
	for name, t := range topics {
		for n, leader := range t.Leaders {
			leaders[PartitionID{name, int32(n)}] = leader
		}
	}
	return leaders
}
