package source

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Topic is a topic of the source.
type Topic struct {
	// ID is zero if the source has no topic ids.
	ID       [16]byte
	Internal bool
	// Partitions is indexed by number. A partition without a leader has the Leader -1.
	Partitions []Partition
	// Err is set if the source does not describe the topic, for example because it does not exist.
	Err error
}

// metadataRequest asks for the named topics, or for all if names is nil. It never creates one.
func metadataRequest(names []string) *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.AllowAutoTopicCreation = 12, false
	if names != nil {
		req.Topics = make([]kmsg.MetadataRequestTopic, len(names))
	}
	for i := range names {
		req.Topics[i].Topic = &names[i]
	}
	return req
}

// Topics describes the named topics, and has an entry for each. If names is nil, it describes all topics that the
// login may describe.
func (c *Cluster) Topics(ctx context.Context, names []string) (map[string]Topic, error) {
	resp, err := c.Request(ctx, AnyBroker, metadataRequest(names))
	if err != nil {
		return nil, err
	}
	topics := map[string]Topic{}
	for _, name := range names {
		topics[name] = Topic{Err: errNoResult}
	}
	for _, t := range resp.(*kmsg.MetadataResponse).Topics {
		if t.Topic != nil {
			topics[*t.Topic] = topicOf(t)
		}
	}
	return topics, nil
}

func topicOf(t kmsg.MetadataResponseTopic) Topic {
	topic := Topic{ID: t.TopicID, Internal: t.IsInternal, Partitions: make([]Partition, len(t.Partitions))}
	for _, p := range t.Partitions {
		if p.Partition < 0 || int(p.Partition) >= len(t.Partitions) || topic.Partitions[p.Partition].Topic != "" {
			return Topic{Err: fmt.Errorf("the source lists partition %d among %d", p.Partition, len(t.Partitions))}
		}
		topic.Partitions[p.Partition] = Partition{*t.Topic, t.TopicID, p.Partition, max(p.Leader, -1), p.LeaderEpoch}
	}
	topic.Err = kerr.ErrorForCode(t.ErrorCode)
	return topic
}

// Configs holds the effective configs of a topic, or the reason why the source does not describe them.
type Configs struct {
	Values map[string]string
	Err    error
}

// topicsPerRequest keeps a response with configs small. Each topic has about 40.
const topicsPerRequest = 100

// Configs has an entry for each of the named topics.
func (c *Cluster) Configs(ctx context.Context, names []string) (map[string]Configs, error) {
	all := map[string]Configs{}
	for some := range slices.Chunk(names, topicsPerRequest) {
		req := &kmsg.DescribeConfigsRequest{Version: 2}
		for _, name := range some {
			all[name] = Configs{Err: errNoResult}
			req.Resources = append(req.Resources,
				kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
		}
		resp, err := c.Request(ctx, AnyBroker, req)
		if err != nil {
			return nil, err
		}
		for _, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
			configs := Configs{Values: map[string]string{}, Err: kerr.ErrorForCode(r.ErrorCode)}
			for _, entry := range r.Configs {
				if entry.Value != nil {
					configs.Values[entry.Name] = *entry.Value
				}
			}
			if slices.Contains(some, r.ResourceName) {
				all[r.ResourceName] = configs
			}
		}
	}
	return all, nil
}
