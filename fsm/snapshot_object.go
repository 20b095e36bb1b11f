package fsm

import (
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
