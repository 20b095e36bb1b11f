package fsm

import (
	"cmp"
	"errors"
	"fmt"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// snapshotObject is a decoded snapshot record. Only the fields of one kind are set. A record of a table has only sum.
type snapshotObject struct {
	// sum is the object's hash. It is zero for producer ids, which are hashed with the guard state.
	sum            sum
	controller     *Controller
	broker         *Broker
	topic          string
	id             PartitionID // set for topic and partition
	partition      *Partition
	resource       ConfigResource
	entry          *ConfigEntry
	nextProducerID int64
}

// objectFromRecord converts a snapshot record that belongs to no table. It rejects kinds that change or remove objects,
// such as PartitionChange.
func objectFromRecord(r *metadatav1.Record) (o snapshotObject, err error) {
	switch k := r.GetKind().(type) {
	case *metadatav1.Record_ControllerRegistered:
		if o.controller, err = controllerFromRecord(k.ControllerRegistered); err == nil {
			o.sum = o.controller.sum()
		}
	case *metadatav1.Record_RegisterBroker:
		if o.broker, err = brokerFromRecord(k.RegisterBroker); err == nil {
			o.sum = o.broker.sum()
		}
	case *metadatav1.Record_Topic:
		return topicObjectFrom(k.Topic)
	case *metadatav1.Record_Partition:
		return partitionObjectFrom(k.Partition)
	case *metadatav1.Record_Config:
		return configObjectFrom(k.Config)
	case *metadatav1.Record_ProducerIds:
		if o.nextProducerID = k.ProducerIds.GetNextProducerId(); o.nextProducerID <= 0 {
			err = fmt.Errorf("next producer id %d must be positive", o.nextProducerID)
		}
	default:
		err = fmt.Errorf("record kind %d is not allowed in a snapshot", recordKind(r))
	}
	return o, err
}

func topicObjectFrom(r *metadatav1.Topic) (o snapshotObject, err error) {
	if o.id.Topic, err = requireUUID("topic id", r.GetTopicId()); err != nil {
		return o, err
	}
	o.topic = r.GetName()
	o.sum = topicSum(o.id.Topic, o.topic)
	return o, CheckTopicName(o.topic)
}

func partitionObjectFrom(r *metadatav1.Partition) (o snapshotObject, err error) {
	if o.id.Topic, err = requireUUID("topic id", r.GetTopicId()); err != nil {
		return o, err
	}
	o.id.Partition = r.GetPartitionId()
	p, err := PartitionFromRecord(r)
	o.partition = &p
	return o, err
}

func configObjectFrom(r *metadatav1.Config) (o snapshotObject, err error) {
	o.resource = ConfigResource{Type: r.GetResourceType(), Name: r.GetResourceName()}
	o.entry = &ConfigEntry{Key: r.GetKey(), Value: r.GetValue()}
	o.sum = configSum(o.resource, *o.entry)
	if r.Value == nil || r.GetKey() == "" {
		return o, fmt.Errorf("config of %s has no key or no value", o.resource)
	}
	return o, nil
}

// recordOrder checks that snapshot records are in strictly ascending order. That detects duplicates in constant memory.
//
// A duplicate would be added to the digest twice but stored once. The image's digest would then not match its content.
// The loader also relies on the order: it appends config keys without sorting them.
type recordOrder struct {
	at position
}

// position is the sort key of a snapshot record. rank orders the kinds, and the other fields order the records of one
// kind. docs/internals/formats/snapshot.md lists the order.
type position struct {
	rank     int
	id       int64
	resource ConfigResource
	key      string
}

func comparePositions(a, b position) int {
	return cmp.Or(cmp.Compare(a.rank, b.rank), compareResources(a.resource, b.resource),
		cmp.Compare(a.key, b.key), cmp.Compare(a.id, b.id))
}

func (o *recordOrder) next(r *metadatav1.Record) error {
	p, err := o.position(r)
	if err != nil {
		return err
	}
	if comparePositions(o.at, p) >= 0 {
		return errOutOfOrder(recordKind(r))
	}
	o.at = p
	return nil
}

// nextPartition is the fast path of next for a partition.
func (o *recordOrder) nextPartition(id int32) error {
	if o.at.rank != topicRank {
		return errors.New("partition record without a preceding topic record")
	}
	if int64(id) <= o.at.id {
		return errOutOfOrder(partitionKind)
	}
	o.at.id = int64(id)
	return nil
}

// nextOfTable is like next for a record of table number i. The table's reader checks the order of its keys.
func (o *recordOrder) nextOfTable(i int, kind uint32) error {
	if o.at.rank > firstTableRank+i {
		return errOutOfOrder(kind)
	}
	o.at = position{rank: firstTableRank + i}
	return nil
}

func errOutOfOrder(kind uint32) error {
	return fmt.Errorf("record of kind %d is out of order or a duplicate", kind)
}

const (
	// topicRank is the rank of topics and partitions.
	topicRank = 3
	// firstTableRank is the rank of tables[0].
	firstTableRank = 6
)

// position returns a record's sort key. Ranks start at 1, so the zero position sorts first.
func (o *recordOrder) position(r *metadatav1.Record) (position, error) {
	switch k := r.GetKind().(type) {
	case *metadatav1.Record_ControllerRegistered:
		return position{rank: 1, id: int64(k.ControllerRegistered.GetNodeId())}, nil
	case *metadatav1.Record_RegisterBroker:
		return position{rank: 2, id: int64(k.RegisterBroker.GetBrokerId())}, nil
	case *metadatav1.Record_Topic:
		return position{rank: topicRank, key: k.Topic.GetName(), id: -1}, nil
	case *metadatav1.Record_Partition:
		// A partition sorts under the preceding topic. loader.loadPartition checks that the topic ids match.
		if o.at.rank != topicRank {
			return position{}, errors.New("partition record without a preceding topic record")
		}
		return position{rank: topicRank, key: o.at.key, id: int64(k.Partition.GetPartitionId())}, nil
	case *metadatav1.Record_Config:
		c := k.Config
		return position{rank: 4, resource: ConfigResource{Type: c.GetResourceType(), Name: c.GetResourceName()}, key: c.GetKey()}, nil
	case *metadatav1.Record_ProducerIds:
		return position{rank: 5}, nil
	default:
		return position{}, fmt.Errorf("record kind %d is not allowed in a snapshot", recordKind(r))
	}
}
