package controller

import (
	"cmp"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// strayTopic collects the reported strays of one topic. Either the topic is not in the metadata, or a restore has left
// it with fewer partitions than it had.
type strayTopic struct {
	id fsm.UUID
	// known is the number of partitions in the metadata, or 0 if the topic does not exist.
	known int32
	// name and configs come from the most recent stray. The two counts are the highest reported.
	name              string
	numPartitions     int32
	replicationFactor int32
	configs           []*controllerv1.StrayConfig
	// lastFactor is the replication factor of that replica's partition.
	lastFactor int32
	// namedSince is the time at which that replica became a stray, in milliseconds.
	namedSince int64
	// replicas is sorted by partition, then broker.
	replicas []strayReplica
}

type strayReplica struct {
	broker int32
	held   replicaLog
}

// strays returns the reported strays whose partitions are not in img, grouped by topic. Topics are sorted by name, then
// by id. If wanted is nil, all topics are returned.
func (e *Env) strays(img *fsm.Image, wanted func(*replicaLog) bool) []*strayTopic {
	byID := map[fsm.UUID]*strayTopic{}
	for b := range img.Brokers() {
		r := e.Inventories.of(img, b.ID)
		if r == nil || r.strays == 0 {
			continue
		}
		for _, h := range r.replicas {
			if h.stray == nil || (wanted != nil && !wanted(&h)) || h.id.Partition < partitionsOf(img, h.id.Topic) {
				continue
			}
			t := byID[h.id.Topic]
			if t == nil {
				t = &strayTopic{id: h.id.Topic, known: partitionsOf(img, h.id.Topic), namedSince: -1}
				byID[h.id.Topic] = t
			}
			t.add(b.ID, h)
		}
	}
	topics := make([]*strayTopic, 0, len(byID))
	for _, t := range byID {
		if alive, ok := img.Topic(t.id); ok {
			t.name = alive.Name()
		}
		slices.SortFunc(t.replicas, func(a, b strayReplica) int {
			return cmp.Or(cmp.Compare(a.held.id.Partition, b.held.id.Partition), cmp.Compare(a.broker, b.broker))
		})
		topics = append(topics, t)
	}
	slices.SortFunc(topics, func(a, b *strayTopic) int {
		return cmp.Or(strings.Compare(a.name, b.name),
			comparePartitions(fsm.PartitionID{Topic: a.id}, fsm.PartitionID{Topic: b.id}))
	})
	return topics
}

// partitionsOf returns a topic's partition count, or 0 if it does not exist.
func partitionsOf(img *fsm.Image, topic fsm.UUID) int32 {
	if t, ok := img.Topic(topic); ok {
		return t.NumPartitions()
	}
	return 0
}

// add merges one stray into the topic. Strays can disagree, because each describes the topic at the time when it left
// its broker. A topic never loses partitions, so the highest count is the latest.
func (t *strayTopic) add(broker int32, h replicaLog) {
	t.replicas = append(t.replicas, strayReplica{broker: broker, held: h})
	t.numPartitions = max(t.numPartitions, h.stray.GetNumPartitions(), h.id.Partition+1)
	t.replicationFactor = max(t.replicationFactor, h.stray.GetReplicationFactor())
	if h.stray.GetTopicName() != "" && h.stray.GetSinceMs() > t.namedSince {
		t.name, t.configs, t.namedSince = h.stray.GetTopicName(), h.stray.GetConfigs(), h.stray.GetSinceMs()
		t.lastFactor = h.stray.GetReplicationFactor()
	}
}

// ListStrays lists the deleted topics and partitions that can still be recovered from brokers. It also names the
// brokers that have not reported, because the list may be incomplete without them.
// Topics beyond maxListed replicas are listed without their replicas.
// A list that omits topics always ends with such a one.
func ListStrays(img *fsm.Image, env *Env, _ *controllerv1.ListStraysRequest) Decision[*controllerv1.ListStraysResponse] {
	reply := &controllerv1.ListStraysResponse{}
	listed := 0
	topics := env.strays(img, nil)
	for _, t := range topics[:min(len(topics), maxListed+1)] {
		if listed += len(t.replicas); listed > maxListed {
			t.replicas = nil
		}
		reply.Topics = append(reply.Topics, t.toProto())
	}
	for b := range img.Brokers() {
		if !env.Inventories.Reported(img, b.ID) {
			reply.MissingBrokers = append(reply.MissingBrokers, b.ID)
		}
	}
	return Decision[*controllerv1.ListStraysResponse]{Reply: reply}
}

func (t *strayTopic) toProto() *controllerv1.StrayTopic {
	out := &controllerv1.StrayTopic{TopicId: t.id.Bytes(), Name: t.name, NumPartitions: t.numPartitions, KnownPartitions: t.known}
	for _, r := range t.replicas {
		out.Replicas = append(out.Replicas, &controllerv1.StrayTopicReplica{
			PartitionId: r.held.id.Partition, Report: r.held.toProto(r.broker, true),
			SizeBytes: r.held.stray.GetSizeBytes(), SinceMs: r.held.stray.GetSinceMs(),
		})
	}
	return out
}
