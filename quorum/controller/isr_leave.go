package controller

import (
	"iter"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// leaveISRs removes the brokers in gone from every ISR and elects new leaders. They leave together, so leadership never
// moves to a broker that is about to leave too.
func (e *Env) leaveISRs(img *fsm.Image, gone []int32) []*metadatav1.Record {
	return slices.Collect(e.leave(img, gone, nil))
}

// leave is like leaveISRs, but returns an iterator. If lost is not nil, it also removes that broker from the ELRs.
//
// Each partition gets at most one record. If brokers 1 and 2 leave ISR [1 2 3], the pass for broker 1 removes both, and
// the pass for broker 2 skips the partition. A second record would be computed from the old image.
func (e *Env) leave(img *fsm.Image, gone []int32, lost *logLoss) iter.Seq[*metadatav1.Record] {
	return func(yield func(*metadatav1.Record) bool) {
		for i := range gone {
			if !e.departure(img, gone, lost, i).records(yield) {
				return
			}
		}
	}
}

func (e *Env) departure(img *fsm.Image, gone []int32, lost *logLoss, i int) *departure {
	return &departure{
		env: e, img: img, broker: gone[i], before: gone[:i], gone: gone, lost: lost,
		decided: map[topicRules]map[fsm.PartitionState]*metadatav1.PartitionChange{},
	}
}

// records yields the partition changes. It returns false if the caller stopped the iteration.
func (d *departure) records(yield func(*metadatav1.Record) bool) bool {
	for id := range d.img.PartitionsOf(d.broker) {
		d.enter(id.Topic)
		if rec := d.record(id.Partition); rec != nil && !yield(rec) {
			return false
		}
	}
	return true
}

// leaves reports whether a broker's departure can change the partition.
func leaves(p *fsm.Partition, broker int32, lost *logLoss) bool {
	return slices.Contains(p.ISR, broker) || p.Leader == broker || (lost.affects(broker) && mayHaveAllRecords(*p, broker))
}

// leaveISR returns the change that leave makes to one partition.
func (e *Env) leaveISR(img *fsm.Image, id fsm.PartitionID, p fsm.Partition, gone []int32, lost *logLoss) *change {
	c := e.change(img, id, p, activeWithout(img, gone))
	c.lost = lost
	c.isr = without(p.ISR, gone...)
	c.election = e.automatic(img, id.Topic)
	c.recall = recallsConsumers(img, id.Topic, p.ISR, gone)
	return c
}

// recallsConsumers reports whether consumers may be reading from an ISR member that is gone. A stopped follower cannot
// send them back to the leader, and franz-go would keep dialing it for 30 minutes. A new leader epoch moves it.
//
// Leaders redirect no consumer of an internal topic, because a new leader epoch makes its coordinator load again.
func recallsConsumers(img *fsm.Image, topic fsm.UUID, isr, gone []int32) bool {
	if t, ok := img.Topic(topic); !ok || fsm.IsInternalTopic(t.Name()) {
		return false
	}
	return slices.ContainsFunc(isr, func(id int32) bool {
		b, ok := img.Broker(id)
		return ok && b.ServesAsFollower() && slices.Contains(gone, id)
	})
}

// departure removes one broker from its partitions.
//
// A broker can have hundreds of thousands of partitions, and those that it led are offline until this finishes. Most
// share their replicas, ISR and leader with many others. The change is therefore computed once for each distinct state,
// and then copied. This works only while leaveISR does not depend on the partition's id, except during a reassignment.
//
// For example, six brokers allow 60 replica lists of length three that include a given broker. In a healthy cluster,
// 100,000 partitions then need about 60 elections.
type departure struct {
	env *Env
	img *fsm.Image
	// broker is the departing broker that is being processed. The brokers in before are done, so their partitions are
	// skipped.
	broker       int32
	before, gone []int32
	lost         *logLoss
	// topic is the current topic, and topicID its encoded id.
	topic   *fsm.Topic
	topicID []byte
	// decided caches the changes; a nil entry means no change. alike is the inner map for the current topic.
	decided map[topicRules]map[fsm.PartitionState]*metadatav1.PartitionChange
	alike   map[fsm.PartitionState]*metadatav1.PartitionChange
}

// topicRules holds the topic configs that affect an election.
//
// It is part of the cache key. If elections come to depend on another topic config, add it here. Otherwise one topic
// would get a change that was computed with the config of another.
type topicRules struct {
	election election
	minISR   int
	internal bool
}

func (d *departure) enter(topic fsm.UUID) {
	if d.topic != nil && d.topic.ID() == topic {
		return
	}
	d.topic, _ = d.img.Topic(topic)
	d.topicID = topic.Bytes()
	eligible := d.env.eligibility(d.img, topic)
	rules := topicRules{election: d.env.automatic(d.img, topic), minISR: eligible.minISR, internal: fsm.IsInternalTopic(d.topic.Name())}
	if d.alike = d.decided[rules]; d.alike == nil {
		d.alike = map[fsm.PartitionState]*metadatav1.PartitionChange{}
		d.decided[rules] = d.alike
	}
}

// record returns the change for a partition of the current topic, or nil.
func (d *departure) record(partition int32) *metadatav1.Record {
	state, common := d.topic.PartitionState(partition)
	like, known := d.alike[state]
	if !common || !known {
		like = d.decide(partition)
	}
	if common && !known {
		d.alike[state] = like
	}
	if like == nil {
		return nil
	}
	return d.copyChange(like, partition)
}

// decide computes one partition's change without the cache.
func (d *departure) decide(partition int32) *metadatav1.PartitionChange {
	p, ok := d.topic.Partition(partition)
	taken := slices.ContainsFunc(d.before, func(other int32) bool { return leaves(&p, other, d.lost) })
	if !ok || taken || !leaves(&p, d.broker, d.lost) {
		return nil
	}
	return d.env.leaveISR(d.img, fsm.PartitionID{Topic: d.topic.ID(), Partition: partition}, p, d.gone, d.lost).record()
}

// copyChange returns a cached change with another partition id. The copies share their lists, which are never modified.
//
// A protobuf message must not be copied by assignment, so a new field of PartitionChange has to be added here.
func (d *departure) copyChange(like *metadatav1.PartitionChange, partition int32) *metadatav1.Record {
	r := &struct { // one allocation instead of three
		record metadatav1.Record
		kind   metadatav1.Record_PartitionChange
		change metadatav1.PartitionChange
	}{}
	c := &r.change
	c.TopicId, c.PartitionId = d.topicID, partition
	c.Isr, c.Leader, c.Recovering = like.Isr, like.Leader, like.Recovering
	c.Replicas, c.RemovingReplicas, c.AddingReplicas = like.Replicas, like.RemovingReplicas, like.AddingReplicas
	c.EligibleLeaderReplicas, c.LastKnownElr, c.Directories = like.EligibleLeaderReplicas, like.LastKnownElr, like.Directories
	c.AwaitingInventory, c.LeaderEpoch = like.AwaitingInventory, like.LeaderEpoch
	r.kind.PartitionChange, r.record.Kind = c, &r.kind
	return &r.record
}
