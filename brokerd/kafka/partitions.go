package kafka

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/fsm"
)

// finder authorizes and resolves the partitions of one request against a single image.
type finder struct {
	// img is nil before the server is open. Every lookup then returns NOT_LEADER_OR_FOLLOWER.
	img  *fsm.Image
	call *call
	// asBroker skips the check of each topic, because the client needs ClusterAction instead.
	asBroker bool
}

// finder returns a finder for the current image.
func (c *call) finder() finder {
	if !c.open {
		return finder{}
	}
	return finder{img: c.server.config.Image(), call: c}
}

func (f finder) denies(topic string) bool { return !f.asBroker && !f.call.authorizeTopic(topic) }

// byName resolves a topic name and partition, or returns a Kafka error code.
func (f finder) byName(topic string, partition int32) (id fsm.PartitionID, code int16) {
	if f.img == nil {
		return fsm.PartitionID{}, kerr.NotLeaderForPartition.Code
	}
	if f.denies(topic) {
		return fsm.PartitionID{}, kerr.TopicAuthorizationFailed.Code
	}
	t, ok := f.img.TopicByName(topic)
	if !ok || partition < 0 || partition >= t.NumPartitions() {
		return fsm.PartitionID{}, kerr.UnknownTopicOrPartition.Code
	}
	return fsm.PartitionID{Topic: t.ID(), Partition: partition}, 0
}

// name returns the name of a topic that byName or byID has found.
func (f finder) name(topic fsm.UUID) string {
	if t, ok := f.img.Topic(topic); ok {
		return t.Name()
	}
	return ""
}

// byID resolves a topic id and partition, or returns a Kafka error code. ACLs refer to names, so an unknown id is
// reported to every client, as in Kafka. Ids are random and cannot be guessed.
func (f finder) byID(topic fsm.UUID, partition int32) (id fsm.PartitionID, code int16) {
	if f.img == nil {
		return fsm.PartitionID{}, kerr.NotLeaderForPartition.Code
	}
	t, ok := f.img.Topic(topic)
	if !ok {
		return fsm.PartitionID{}, kerr.UnknownTopicID.Code
	}
	if f.denies(t.Name()) {
		return fsm.PartitionID{}, kerr.TopicAuthorizationFailed.Code
	}
	if partition < 0 || partition >= t.NumPartitions() {
		return fsm.PartitionID{}, kerr.UnknownTopicOrPartition.Code
	}
	return fsm.PartitionID{Topic: topic, Partition: partition}, 0
}

// topicKey is a topic as a Fetch request names it. The version determines which field is set.
type topicKey struct {
	name string
	id   fsm.UUID
}

// byKey resolves a partition by topic id or name, or returns a Kafka error code.
func (f finder) byKey(key topicKey, partition int32, byID bool) (fsm.PartitionID, int16) {
	if byID {
		return f.byID(key.id, partition)
	}
	return f.byName(key.name, partition)
}
