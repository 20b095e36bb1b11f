package kafka

import (
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// OffsetsTopic configures the creation of __consumer_offsets. Zero values select the defaults.
type OffsetsTopic struct {
	// Partitions is the partition count (offsets.topic.num.partitions). Default 50.
	Partitions int32
	// Replicas is the replication factor (offsets.topic.replication.factor). Zero means 3, or the number of brokers if
	// that is smaller.
	Replicas int16
	// SegmentBytes is the size at which a segment is closed (offsets.topic.segment.bytes). Default 100 MiB.
	SegmentBytes int32
}

const (
	offsetsPartitionsDefault   = 50
	offsetsReplicasDefault     = 3
	offsetsSegmentBytesDefault = 100 << 20
	// offsetsMessageBytesMax is large because one record holds the subscriptions and assignments of a whole group,
	// which can have thousands of members.
	offsetsMessageBytesMax = 16 << 20
)

// creatable returns the definition of the topic. Fenced brokers count toward the default replication factor, so that a
// cluster that is still starting does not get a single replica.
func (o OffsetsTopic) creatable(img *fsm.Image) *controllerv1.CreatableTopic {
	setDefault(&o.Partitions, offsetsPartitionsDefault)
	setDefault(&o.SegmentBytes, offsetsSegmentBytesDefault)
	if o.Replicas == 0 {
		for range img.Brokers() {
			o.Replicas = min(o.Replicas+1, offsetsReplicasDefault)
		}
	}
	configs := []*controllerv1.TopicConfig{
		{Key: topicconfig.MaxMessageBytes, Value: proto.String(strconv.Itoa(offsetsMessageBytesMax))},
		{Key: topicconfig.CleanupPolicy, Value: proto.String("compact")},
		{Key: topicconfig.RetentionMs, Value: proto.String("-1")},
		{Key: topicconfig.RetentionBytes, Value: proto.String("-1")},
		{Key: topicconfig.SegmentBytes, Value: proto.String(strconv.Itoa(int(o.SegmentBytes)))},
	}
	return &controllerv1.CreatableTopic{Name: group.OffsetsTopic, NumPartitions: o.Partitions, ReplicationFactor: int32(o.Replicas), Configs: configs}
}
