package controller

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// active returns a predicate for brokers that are registered, unfenced and not shutting down.
func active(img *fsm.Image) func(int32) bool {
	return func(id int32) bool {
		b, ok := img.Broker(id)
		return ok && b.Active()
	}
}

// activeWithout is like active, but treats the given brokers as inactive. Decisions that remove brokers from service
// use it.
func activeWithout(img *fsm.Image, gone []int32) func(int32) bool {
	now := active(img)
	return func(id int32) bool { return !slices.Contains(gone, id) && now(id) }
}

// activeWith is like active, but treats the given broker as active. The decision that unfences a broker uses it.
func activeWith(img *fsm.Image, back int32) func(int32) bool {
	now := active(img)
	return func(id int32) bool { return id == back || now(id) }
}

// automatic returns the rules for elections that no operator requested. They depend on the topic's
// unclean.leader.election.enable.
func (e *Env) automatic(img *fsm.Image, topic fsm.UUID) election {
	t, ok := img.Topic(topic)
	if ok && topicconfig.UncleanLeaderElection(img, e.Defaults.Topics, t.Name()) {
		return electUnclean
	}
	return electOnline
}

// electLeaderless tries to elect a leader for every leaderless partition.
func (e *Env) electLeaderless(img *fsm.Image, mayLead func(int32) bool) []*metadatav1.Record {
	var records []*metadatav1.Record
	for id := range img.Leaderless() {
		p, ok := img.Partition(id)
		if !ok {
			continue
		}
		c := e.change(img, id, p, mayLead)
		c.election = e.automatic(img, id.Topic)
		if rec := c.record(); rec != nil {
			records = append(records, changeRecord(rec))
		}
	}
	return records
}
