package kafka

import (
	"context"
	"errors"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// CoordinatorTopic configures the creation of __consumer_offsets or __transaction_state.
// Zero values select the defaults.
type CoordinatorTopic struct {
	// Partitions is the partition count. Default 50.
	Partitions int32
	// Replicas is the replication factor. Zero means 3; with fewer brokers, the controller adds the rest as they join.
	Replicas int16
	// MinISR is min.insync.replicas of __transaction_state, capped at the replication factor. Default 2.
	MinISR int16
	// SegmentBytes is the size at which a segment is closed. Default 100 MiB.
	SegmentBytes int32
}

// CoordinatorReplicasDefault is the replication factor to which the topic of a coordinator grows, if none is set.
const CoordinatorReplicasDefault = 3

const (
	coordinatorPartitionsDefault   = 50
	coordinatorMinISRDefault       = 2
	coordinatorSegmentBytesDefault = 100 << 20
	// coordinatorMessageBytesMax is large because one record holds the subscriptions and assignments of a whole group,
	// which can have thousands of members.
	coordinatorMessageBytesMax = 16 << 20
)

// createCoordinatorTopic creates __consumer_offsets or __transaction_state if it is missing, and waits for the attempt.
func (s *Server) createCoordinatorTopic(ctx context.Context, c *call, name string) {
	img := s.config.Image()
	if _, exists := img.TopicByName(name); exists {
		return
	}
	s.autoCreate.start([]*controllerv1.CreatableTopic{s.coordinatorTopic(name).creatable(img, name)}, c)
	ctx, cancel := s.untilDraining(ctx)
	defer cancel()
	s.autoCreate.await(ctx, name)
}

// CreateOffsetsTopic creates __consumer_offsets on the broker's own behalf. It succeeds if the topic exists.
func (s *Server) CreateOffsetsTopic(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, autoCreateTimeout)
	defer cancel()
	resp, err := s.config.Controller.CreateTopics(ctx, &controllerv1.CreateTopicsRequest{
		Context: &controllerv1.RequestContext{RequestId: newRequestID()},
		Topics:  []*controllerv1.CreatableTopic{s.config.OffsetsTopic.creatable(s.config.Image(), fsm.OffsetsTopic)},
	})
	for _, t := range resp.GetTopics() {
		if e := t.GetError(); e != nil && e.GetCode() != controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS {
			return errors.New(s.autoCreate.refusalText(fsm.OffsetsTopic, e))
		}
	}
	return err
}

func (s *Server) coordinatorTopic(name string) CoordinatorTopic {
	if name == fsm.TransactionsTopic {
		return s.config.TransactionsTopic
	}
	return s.config.OffsetsTopic
}

// MissingInternalTopics returns the internal topics that were refused for lack of brokers, and would be refused again.
// It omits a topic that no client has needed, because many clusters never use transactions.
func (s *Server) MissingInternalTopics(img *fsm.Image) (names []string) {
	var usable int32
	for b := range img.Brokers() {
		if b.AcceptsReplicas() {
			usable++
		}
	}
	for _, name := range []string{fsm.OffsetsTopic, fsm.TransactionsTopic} {
		_, exists := img.TopicByName(name)
		refused := s.autoCreate.refusal(name).GetCode() == controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR
		if refused && !exists && s.coordinatorTopic(name).creatable(img, name).GetReplicationFactor() > usable {
			names = append(names, name)
		}
	}
	return names
}

// creatable returns the definition of the topic. Fenced brokers count toward the default replication factor, so that a
// cluster that is still starting does not get a single replica.
//
// A lost record of __transaction_state could tear a transaction, so that topic survives a power failure of all
// replicas. A partition of __consumer_offsets is flushed only when a transaction writes to it. Flushed offsets of other
// applications can outlive their output, and they would skip input.
func (t CoordinatorTopic) creatable(img *fsm.Image, name string) *controllerv1.CreatableTopic {
	setDefault(&t.Partitions, coordinatorPartitionsDefault)
	setDefault(&t.MinISR, coordinatorMinISRDefault)
	setDefault(&t.SegmentBytes, coordinatorSegmentBytesDefault)
	configs := []*controllerv1.TopicConfig{
		{Key: topicconfig.MaxMessageBytes, Value: proto.String(strconv.Itoa(coordinatorMessageBytesMax))},
		{Key: topicconfig.CleanupPolicy, Value: proto.String("compact")},
		{Key: topicconfig.CompressionType, Value: proto.String("producer")},
		{Key: topicconfig.RetentionMs, Value: proto.String("-1")},
		{Key: topicconfig.RetentionBytes, Value: proto.String("-1")},
		{Key: topicconfig.SegmentBytes, Value: proto.String(strconv.Itoa(int(t.SegmentBytes)))},
	}
	factor := int(t.Replicas)
	if factor == 0 {
		t.Replicas, factor = CoordinatorReplicasDefault, min(img.NumBrokers(), CoordinatorReplicasDefault)
	}
	if factor < int(t.Replicas) {
		configs = append(configs,
			&controllerv1.TopicConfig{Key: topicconfig.TargetReplicas, Value: proto.String(strconv.Itoa(int(t.Replicas)))})
	}
	if name == fsm.TransactionsTopic {
		configs = append(configs,
			&controllerv1.TopicConfig{
				Key: topicconfig.MinInSyncReplicas, Value: proto.String(strconv.Itoa(int(min(t.MinISR, t.Replicas)))),
			},
			&controllerv1.TopicConfig{Key: topicconfig.FlushMessages, Value: proto.String("1")},
			&controllerv1.TopicConfig{Key: topicconfig.UncleanLeaderElectionEnable, Value: proto.String("false")},
		)
	}
	return &controllerv1.CreatableTopic{
		Name: name, NumPartitions: t.Partitions, ReplicationFactor: int32(factor), Configs: configs,
	}
}
