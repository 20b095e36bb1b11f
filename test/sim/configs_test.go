package main

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

// askController submits an operator's request to the active controller.
func askController(s *Sim, op func(fsm.UUID) *active.Op) {
	s.raft.leader.submit(op(s.uuid()), time.Second, func(active.Outcome) {})
	s.runFor(time.Second)
}

func (s *Sim) setMinISR(topic, value string) {
	req := &controllerv1.AlterConfigsRequest{Resources: []*controllerv1.AlterConfigsResource{{Type: ofTopic,
		Name: topic, Changes: []*controllerv1.ConfigChange{{
			Key: keyMinISR, Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET, Value: proto.String(value),
		}}}}}
	askController(s, opOf(s, controller.AlterConfigs, req, "test", "AlterConfigs"))
}

// First min.insync.replicas grows from 1 to 3. Then the ISR shrinks to a leader that has
// not seen the change. The removed replicas are eligible to lead, so the leader must not acknowledge records without
// them (I17).
func TestALeaderBehindTheMetadataObeysAMinISRThatGrew(t *testing.T) {
	o := DefaultOptions(5)
	o.Brokers, o.FaultMean, o.Lossy, o.Moves, o.Configs, o.DataTopics = 3, 0, 0, 0, 0, 1
	s := New(o)
	s.runFor(10 * time.Second)
	s.setMinISR("data1", "1")
	s.runFor(2 * time.Second)
	ids := sortedKeys(s.check.parts)
	id := ids[slices.IndexFunc(ids, func(id fsm.PartitionID) bool {
		return s.check.topicNames[id.Topic] == "data1" && len(s.check.parts[id].isr) > 2
	})]
	p := s.check.parts[id]
	leader := s.brokerByID(p.leader)
	// stall its metadata stream
	leader.stream, leader.heardAt, leader.ctrl = nil, s.agenda.now+int64(time.Hour), s.raft.leader
	// With 2, the followers would take over the leadership.
	s.setMinISR("data1", "3")
	for _, other := range s.brokers {
		s.net.cutWay(&leader.proc, &other.proc, 1)
	}
	for range 40 {
		if s.runFor(500 * time.Millisecond); len(p.isr) == 1 {
			break
		}
	}
	s.runFor(2 * time.Second)
	if len(p.isr) != 1 || len(p.elr) != 2 || s.violation != nil {
		t.Fatalf("%s; %v", p, s.violation)
	}
	leader.die(false)
	if s.runFor(10 * time.Second); p.leader == leader.id || p.leader < 0 {
		t.Fatalf("no new leader: %s", p)
	}
	s.heal()
	s.recover()
	if s.violation != nil {
		report(t, s, s.violation)
	}
}
