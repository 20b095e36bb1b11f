package controller

import (
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// DeleteTopics implements Kafka's DeleteTopics, by name or by id. Each topic is validated separately, and the valid
// ones are deleted in one batch.
//
// A single record removes a topic with its partitions and configs. The controller does not wait for the brokers. They
// move the logs to stray/ when they apply the record, which is what makes [UndeleteTopic] possible.
func DeleteTopics(img *fsm.Image, env *Env, req *controllerv1.DeleteTopicsRequest) Decision[*controllerv1.DeleteTopicsResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.DeleteTopicsResponse]{Refused: refused}
	}
	d := &deletion{img: img, env: env, quota: env.meter(img,
		req.GetContext()), asked: map[fsm.UUID]int{}, names: map[string]int{}, holders: map[int32]bool{}}
	for _, t := range req.GetTopics() {
		d.count(t)
	}
	reply := &controllerv1.DeleteTopicsResponse{}
	for _, t := range req.GetTopics() {
		reply.Topics = append(reply.Topics, d.delete(t))
	}
	why := reason("topics_deleted", "%d topics were deleted", len(d.records))
	if len(d.records) == 1 {
		why = reason("topics_deleted", "topic %s was deleted", d.last)
	}
	batches, refused := env.oneBatch(img, why, d.records)
	if refused != nil {
		return Decision[*controllerv1.DeleteTopicsResponse]{Refused: refused}
	}
	reply.ThrottleMs = d.quota.throttleMs()
	if req.GetValidateOnly() {
		return Decision[*controllerv1.DeleteTopicsResponse]{Reply: reply}
	}
	next := img.NextOffset() + int64(len(d.records))
	return Decision[*controllerv1.DeleteTopicsResponse]{
		Batches: batches, Reply: reply,
		Update: func(s *SoftState) {
			d.quota.commit(s)
			s.Inventories.requireReport(d.holders, next)
		},
	}
}

// deletion holds the state of one DeleteTopics request.
type deletion struct {
	img *fsm.Image
	env *Env
	// quota is charged for each deleted partition.
	quota *mutationMeter
	// asked counts how often the request mentions each topic, by name or by id.
	asked   map[fsm.UUID]int
	names   map[string]int
	records []*metadatav1.Record
	last    string
	// holders are the brokers that have replicas of the deleted topics.
	holders map[int32]bool
}

// find returns the topic that an item names, or the error for the reply.
func (d *deletion) find(t *controllerv1.DeletableTopic) (*fsm.Topic, *controllerv1.Error) {
	switch byName, byID := t.GetName() != "", len(t.GetTopicId()) > 0; {
	case byName && byID:
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"topic %.60q is given by both name and id; use only one", t.GetName())
	case byName:
		if topic, ok := d.img.TopicByName(t.GetName()); ok {
			return topic, nil
		}
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION, "there is no topic %.60q",
			t.GetName())
	case byID:
		id, err := fsm.UUIDFromBytes(t.GetTopicId())
		if err != nil {
			return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
				"the topic id has %d bytes; expected 16", len(t.GetTopicId()))
		}
		if topic, ok := d.img.Topic(id); ok {
			return topic, nil
		}
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID, "no topic has id %s", id)
	}
	return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "a topic name or id is required")
}

// count is the first pass over the request. It resolves names to ids, so it also finds a topic that is given once by
// name and once by id. A second RemoveTopic record would make the whole batch fail in the fold.
func (d *deletion) count(t *controllerv1.DeletableTopic) {
	if topic, err := d.find(t); err == nil {
		d.asked[topic.ID()]++
	} else if t.GetName() != "" {
		d.names[t.GetName()]++
	}
}

// delete validates one item and appends its record.
func (d *deletion) delete(t *controllerv1.DeletableTopic) *controllerv1.DeleteTopicResult {
	result := &controllerv1.DeleteTopicResult{Name: t.GetName(), TopicId: t.GetTopicId()}
	topic, err := d.find(t)
	switch {
	case err == nil && d.asked[topic.ID()] > 1:
		err = itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "topic %s is in the request %d times",
			topic.Name(), d.asked[topic.ID()])
	case err != nil && d.names[t.GetName()] > 1:
		err = itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "topic %.60q is in the request %d times",
			t.GetName(), d.names[t.GetName()])
	case err == nil && !d.env.Defaults.TopicDeletion:
		err = itemError(controllerv1.ErrorCode_ERROR_CODE_TOPIC_DELETION_DISABLED,
			"delete.topic.enable is false on the controller")
	case err == nil && topic.Name() == fsm.TransactionsTopic:
		err = itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"cannot delete %s: open transactions would never end, and would block read_committed consumers; its records expire after transactional.id.expiration.ms", topic.Name())
	case err == nil:
		err = d.quota.charge(int(topic.NumPartitions()))
	}
	if result.Error = err; err != nil {
		return result
	}
	result.Name, result.TopicId = topic.Name(), topic.ID().Bytes()
	d.last = topic.Name()
	for _, p := range topic.Partitions() {
		for _, id := range p.Replicas {
			d.holders[id] = true
		}
	}
	d.records = append(d.records, &metadatav1.Record{Kind: &metadatav1.Record_RemoveTopic{
		RemoveTopic: &metadatav1.RemoveTopic{TopicId: topic.ID().Bytes()},
	}})
	return result
}
