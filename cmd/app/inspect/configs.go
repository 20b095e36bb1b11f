package inspect

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// ConfigValue is the value of a config key.
type ConfigValue struct {
	Key   string `json:"key"`
	Value string `json:"value"`
	// Source is Kafka's name for where the value comes from, such as DYNAMIC_TOPIC_CONFIG.
	Source string `json:"source"`
}

// ConfigValuesOf converts a result of DescribeConfigs. A broker sends no value for a secret.
func ConfigValuesOf(described kadm.ResourceConfig) (values []ConfigValue) {
	for _, c := range described.Configs {
		if c.Sensitive && c.Source != kmsg.ConfigSourceDefaultConfig {
			c.Value = new("(hidden)")
		}
		values = append(values, ConfigValue{Key: c.Key, Value: c.MaybeValue(), Source: c.Source.String()})
	}
	return values
}

// OwnSource returns the source of the configs that are set on a resource itself.
func OwnSource(resource fsm.ConfigResource) kmsg.ConfigSource {
	switch resource {
	case fsm.TopicResource(resource.Name):
		return kmsg.ConfigSourceDynamicTopicConfig
	case fsm.GroupResource(resource.Name):
		return kmsg.ConfigSourceGroupConfig
	case fsm.BrokerResource(""):
		return kmsg.ConfigSourceDynamicDefaultBrokerConfig
	}
	return kmsg.ConfigSourceDynamicBrokerConfig
}

// SynonymsOf returns the synonyms in a result of DescribeConfigs, by source and by key.
func SynonymsOf(described kmsg.DescribeConfigsResponseResource) map[topicconfig.Source]map[string]string {
	values := map[topicconfig.Source]map[string]string{}
	for _, c := range described.Configs {
		for _, s := range c.ConfigSynonyms {
			source := topicconfig.Source(s.Source)
			if values[source] == nil {
				values[source] = map[string]string{}
			}
			if s.Value != nil {
				values[source][s.Name] = strings.TrimSpace(*s.Value)
			}
		}
	}
	return values
}

// DynamicConfigs returns the configs of a resource that are in the metadata: its own, and for a broker also the
// cluster-wide ones. Defaults and the files of brokers are not in the metadata.
func DynamicConfigs(img *fsm.Image, resource fsm.ConfigResource) (values []ConfigValue) {
	source := OwnSource(resource)
	for _, c := range img.Configs(resource) {
		values = append(values, ConfigValue{Key: c.Key, Value: c.Value, Source: source.String()})
	}
	if source != kmsg.ConfigSourceDynamicBrokerConfig {
		return values
	}
	for _, c := range DynamicConfigs(img, fsm.BrokerResource("")) {
		if _, own := img.ConfigValue(resource, c.Key); !own {
			values = append(values, c)
		}
	}
	return values
}

// EffectiveConfigs asks a broker for all configs of a topic or a broker. That needs DescribeConfigs on the topic or the
// cluster. img is the current metadata.
func (c *Cluster) EffectiveConfigs(ctx context.Context, img *fsm.Image, resource fsm.ConfigResource) (values []ConfigValue, _ error) {
	_, err := c.WithAdminAt(ctx, img, func(ctx context.Context, admin *Admin) (err error) {
		var results kadm.ResourceConfigs
		if resource == fsm.TopicResource(resource.Name) {
			results, err = admin.DescribeTopicConfigs(ctx, resource.Name)
		} else {
			var id int32
			if _, err := fmt.Sscan(resource.Name, &id); err != nil {
				return fmt.Errorf("parse the broker id %q: %w", resource.Name, err)
			}
			results, err = admin.DescribeBrokerConfigs(ctx, id)
		}
		if err != nil {
			return err
		}
		described, err := results.On(resource.Name, func(r *kadm.ResourceConfig) error { return r.Err })
		values = ConfigValuesOf(described)
		return err
	})
	return values, err
}
