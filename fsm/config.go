package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// ConfigResource identifies the owner of a config: a topic, a group, a broker or the cluster.
type ConfigResource struct {
	// Type is topic, group or broker.
	Type metadatav1.ConfigResourceType
	// Name is a topic's name, a group's id or a broker's id; an empty broker id is the cluster's default.
	Name string
}

// TopicResource returns the config resource of a topic.
func TopicResource(name string) ConfigResource {
	return ConfigResource{Type: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC, Name: name}
}

// BrokerResource returns the config resource of a broker. An empty id means the cluster-wide default (KIP-226).
func BrokerResource(id string) ConfigResource {
	return ConfigResource{Type: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER, Name: id}
}

// GroupResource returns the config resource of a consumer group.
func GroupResource(id string) ConfigResource {
	return ConfigResource{Type: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_GROUP, Name: id}
}

// ConfiguredGroups returns the ids of the groups that have configs, sorted.
func (img *Image) ConfiguredGroups() iter.Seq[string] {
	return func(yield func(string) bool) {
		it := img.configs.Iterator()
		for it.Seek(GroupResource("")); !it.Done(); {
			if r, _, _ := it.Next(); r != GroupResource(r.Name) || !yield(r.Name) {
				return
			}
		}
	}
}

// String returns for example "topic foo", "broker 1" or "cluster".
func (r ConfigResource) String() string {
	switch {
	case r.Type == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC:
		return "topic " + r.Name
	case r.Type == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER && r.Name == "":
		return "cluster"
	case r.Type == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER:
		return "broker " + r.Name
	case r.Type == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_GROUP:
		return fmt.Sprintf("group %q", r.Name) // an id may have any characters
	default:
		return fmt.Sprintf("resource type %d %q", r.Type, r.Name)
	}
}

// check validates the type and the syntax of the name.
func (r ConfigResource) check() error {
	switch r.Type {
	case metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC:
		return CheckTopicName(r.Name)
	case metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER:
		if r.Name == "" {
			return nil
		}
		// Require the canonical form. Otherwise "01" and "1" would be two resources for one broker.
		id, err := strconv.ParseInt(r.Name, 10, 32)
		if err != nil || id < 0 || strconv.FormatInt(id, 10) != r.Name {
			return fmt.Errorf("broker resource %q is not a broker id", r.Name)
		}
		return nil
	case metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_GROUP:
		if r.Name == "" || len(r.Name) > maxStringBytes {
			return fmt.Errorf("the group id has %d bytes, want 1 to %d", len(r.Name), maxStringBytes)
		}
		return nil
	case metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_UNSPECIFIED:
	}
	return fmt.Errorf("config resource type %d is not known", r.Type)
}

func compareResources(a, b ConfigResource) int {
	return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name))
}

// ConfigEntry is a config key and its value. This package stores any key; package topicconfig validates them.
type ConfigEntry struct {
	// Key is Kafka's name, for example "retention.ms".
	Key string
	// Value is not parsed here.
	Value string
}

// maxConfigKeys limits the keys of one resource (I20). Kafka defines a few hundred.
const maxConfigKeys = 4096

func findConfig(entries []ConfigEntry, key string) (int, bool) {
	return slices.BinarySearchFunc(entries, key, func(e ConfigEntry, k string) int { return cmp.Compare(e.Key, k) })
}

// withConfig returns a new list with key set, or removed when value is nil.
//
// It always copies, because earlier images share entries. An empty value is not a removal: it overrides the
// default.
func withConfig(entries []ConfigEntry, key string, value *string) []ConfigEntry {
	i, found := findConfig(entries, key)
	out := slices.Clone(entries)
	switch {
	case value == nil && found:
		return slices.Delete(out, i, i+1)
	case value == nil:
		return out
	case found:
		out[i].Value = *value
		return out
	default:
		return slices.Insert(out, i, ConfigEntry{Key: key, Value: *value})
	}
}

func compareEntries(a, b ConfigEntry) int { return cmp.Compare(a.Key, b.Key) }
