package controller

import (
	"iter"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// leaveISRs takes the brokers in gone out of every ISR and moves their leaderships, all decided together, so that no
// leadership moves to a broker that is about to go as well.
func (e *Env) leaveISRs(img *fsm.Image, gone []int32) []*metadatav1.Record {
	return slices.Collect(e.leave(img, gone, nil))
}

// leave is leaveISRs, record by record; of the brokers in gone those in lost are no longer eligible either.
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
	return &departure{env: e, img: img, broker: gone[i], before: gone[:i], gone: gone, lost: lost, decided: map[topicRules]map[fsm.PartitionState]*metadatav1.PartitionChange{}}
}

// records yields the changes; it tells whether more are wanted.
func (d *departure) records(yield func(*metadatav1.Record) bool) bool {
	for id := range d.img.PartitionsOf(d.broker) {
		d.enter(id.Topic)
		if rec := d.record(id.Partition); rec != nil && !yield(rec) {
			return false
		}
	}
	return true
}

// leaves tells whether a broker that goes means anything to a partition.
func leaves(p *fsm.Partition, broker int32, lost *logLoss) bool {
	return slices.Contains(p.ISR, broker) || p.Leader == broker || (lost.affects(broker) && mayHaveAllRecords(*p, broker))
}

// leaveISR takes the brokers in gone out of one ISR, and those in lost out of the list of eligible replicas.
func (e *Env) leaveISR(img *fsm.Image, id fsm.PartitionID, p fsm.Partition, gone []int32, lost *logLoss) *change {
	c := e.change(img, id, p, activeWithout(img, gone))
	c.lost = lost
	c.isr = without(p.ISR, gone...)
	c.election = e.automatic(img, id.Topic)
	return c
}

// departure is a broker leaving its partitions, of which there may be hundreds of thousands. Nearly all are like others: what
// leaveISR says of one partition holds for every other in its situation, and is asked once.
type departure struct {
	env *Env
	img *fsm.Image
	// broker leaves, one of gone; those before it have left, and have taken the partitions that they had in common along.
	broker       int32
	before, gone []int32
	lost         *logLoss
	// topic of the partition that is looked at, and its id as records have it.
	topic   *fsm.Topic
	topicID []byte
	// decided are the changes that were found, nil where nothing changes, by everything that they depend on; alike are those under
	// the rules of the topic.
	decided map[topicRules]map[fsm.PartitionState]*metadatav1.PartitionChange
	alike   map[fsm.PartitionState]*metadatav1.PartitionChange
}

// topicRules are what the configuration of a topic says of its elections.
type topicRules struct {
	election election
	elr      bool
	minISR   int
}

func (d *departure) enter(topic fsm.UUID) {
	if d.topic != nil && d.topic.ID() == topic {
		return
	}
	d.topic, _ = d.img.Topic(topic)
	d.topicID = topic.Bytes()
	eligible := d.env.eligibility(d.img, topic)
	rules := topicRules{election: d.env.automatic(d.img, topic), elr: eligible.elr, minISR: eligible.minISR}
	if d.alike = d.decided[rules]; d.alike == nil {
		d.alike = map[fsm.PartitionState]*metadatav1.PartitionChange{}
		d.decided[rules] = d.alike
	}
}

// record returns the change of a partition of the topic, nil if nothing changes.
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

// decide finds the change of one partition for itself.
func (d *departure) decide(partition int32) *metadatav1.PartitionChange {
	p, ok := d.topic.Partition(partition)
	taken := slices.ContainsFunc(d.before, func(other int32) bool { return leaves(&p, other, d.lost) })
	if !ok || taken || !leaves(&p, d.broker, d.lost) {
		return nil
	}
	return d.env.leaveISR(d.img, fsm.PartitionID{Topic: d.topic.ID(), Partition: partition}, p, d.gone, d.lost).record()
}

// copyChange says the same of a partition as was said of another; the two share the lists.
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
