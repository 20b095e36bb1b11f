package command

import (
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// topicFilter selects the log entries about one topic. It must see the log from the start, to learn the topic's id.
type topicFilter struct {
	name string
	// ids has several entries if the topic was deleted and created again.
	ids map[string]bool
}

// newTopicFilter accepts a topic name or a topic id.
func newTopicFilter(topic string) *topicFilter {
	w := &topicFilter{name: topic, ids: make(map[string]bool)}
	if id, err := fsm.ParseUUID(topic); err == nil {
		w.ids[string(id.Bytes())] = true
	}
	return w
}

// concerns reports whether any record in the batches is about the topic.
func (w *topicFilter) concerns(batches []*metadatav1.Batch) (found bool) {
	for _, b := range batches {
		for _, r := range b.GetRecords() {
			if t := r.GetTopic(); t.GetName() == w.name && t != nil {
				w.ids[string(t.GetTopicId())] = true
			}
			found = found || w.about(r)
		}
	}
	return found
}

// about reports whether a record is about the topic.
func (w *topicFilter) about(r *metadatav1.Record) bool {
	if c := r.GetConfig(); c != nil {
		return c.GetResourceType() == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC && c.GetResourceName() == w.name
	}
	return w.ids[string(topicIDOf(r))]
}

// topicIDOf returns the topic id in a record, or nil.
func topicIDOf(r *metadatav1.Record) []byte {
	for _, k := range []interface{ GetTopicId() []byte }{
		r.GetTopic(), r.GetRemoveTopic(), r.GetPartition(), r.GetPartitionChange(), r.GetRecoveryElected(),
	} {
		if id := k.GetTopicId(); len(id) > 0 {
			return id
		}
	}
	return nil
}
