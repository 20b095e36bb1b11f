package measure

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// View requests metadata from one specific broker. A normal client picks any broker, so it can miss one with outdated
// metadata, or block on one that is paused.
type View struct {
	client *kgo.Client
}

// NewView returns a View of the broker at host:port. It connects on the first request.
func NewView(address string, options ...kgo.Opt) (*View, error) {
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(address)}, options...)...)
	if err != nil {
		return nil, fmt.Errorf("create a client for %s: %w", address, err)
	}
	return &View{client: client}, nil
}

// Topic returns the broker's metadata for a topic. Errors of single partitions are left in the result.
func (v *View) Topic(ctx context.Context, name string) (kmsg.MetadataResponseTopic, error) {
	request := kmsg.NewPtrMetadataRequest()
	topic := kmsg.NewMetadataRequestTopic()
	topic.Topic = kmsg.StringPtr(name)
	request.Topics = append(request.Topics, topic)
	response, err := v.client.SeedBrokers()[0].Request(ctx, request)
	if err != nil {
		return kmsg.MetadataResponseTopic{}, err
	}
	topics := response.(*kmsg.MetadataResponse).Topics
	if len(topics) != 1 {
		return kmsg.MetadataResponseTopic{}, fmt.Errorf("metadata response for topic %s lists %d topics, expected 1",
			name, len(topics))
	}
	return topics[0], kerr.ErrorForCode(topics[0].ErrorCode)
}

// CreateTopic creates a topic through this broker. Pass -1 to use the cluster's default for partitions or replicas.
func (v *View) CreateTopic(ctx context.Context, name string, partitions int32, replicas int16) error {
	request := kmsg.NewPtrCreateTopicsRequest()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, partitions, replicas
	request.Topics = append(request.Topics, topic)
	response, err := v.client.SeedBrokers()[0].Request(ctx, request)
	if err != nil {
		return err
	}
	topics := response.(*kmsg.CreateTopicsResponse).Topics
	if len(topics) != 1 {
		return fmt.Errorf("response to creating topic %s lists %d topics, expected 1", name, len(topics))
	}
	return kerr.ErrorForCode(topics[0].ErrorCode)
}

// Close closes the connection.
func (v *View) Close() { v.client.Close() }
