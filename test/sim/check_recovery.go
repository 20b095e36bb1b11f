package main

import (
	"fmt"
	"time"

	"github.com/skiffmq/skiff/brokerd/lifecycle"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

// unhealthyReason returns why the cluster has not recovered from its faults yet, or "" if it has.
func (s *Sim) unhealthyReason() string {
	if s.raft.leader == nil || !s.raft.leader.open() {
		return "no node has an open claim"
	}
	for _, n := range s.nodes {
		if n.img.NextOffset() != s.check.head.NextOffset() {
			return fmt.Sprintf("%s is at metadata offset %d, others are at %d",
				n.name, n.img.AppliedOffset(), s.check.head.AppliedOffset())
		}
	}
	for _, b := range s.brokers {
		if b.life.State != lifecycle.StateRunning {
			return fmt.Sprintf("%s is %s", b.name, b.life.State)
		}
		if b.img.NextOffset() != s.check.head.NextOffset() {
			return fmt.Sprintf("%s is at metadata offset %d, others are at %d",
				b.name, b.img.AppliedOffset(), s.check.head.AppliedOffset())
		}
	}
	for _, id := range sortedKeys(s.check.parts) {
		t := s.check.parts[id]
		if t.leader < 0 || len(t.isr) != len(t.replicas) || t.moving() {
			return fmt.Sprintf("%s has %s", s.check.name(id), t)
		}
		if broker := s.check.misplaced(id, t); broker > 0 {
			return fmt.Sprintf("the replica of %s on broker %d is not in its assigned directory: %s",
				s.check.name(id), broker, t)
		}
	}
	return ""
}

// audit checks the final state: the replicas of each partition are equal and contain every acknowledged record.
func (s *Sim) audit() {
	if err := fsm.Check(s.check.head); err != nil {
		s.fail(0, "in the end: %v", err)
		return
	}
	for _, id := range sortedKeys(s.check.parts) {
		t := s.check.parts[id]
		s.check.auditCopies(id, t)
		first := s.check.shadow(t.replicas[0], id)
		for _, broker := range t.replicas {
			shadow := s.check.shadow(broker, id)
			if len(shadow) != len(first) || !contains(shadow, first) {
				s.fail(17, "in the end the logs of %s on brokers %d and %d differ: %d and %d records",
					s.check.name(id), t.replicas[0], broker, len(first), len(shadow))
				return
			}
		}
		for offset, value := range t.promised {
			if value != 0 && !t.excused && !t.safe(first, int64(offset)) {
				s.fail(17, "in the end %s does not have record %d at %d", s.check.name(id), value, offset)
				return
			}
		}
		if h := s.brokerByID(t.leader).replicas[id]; h == nil || h.solo.State().High != int64(len(first)) {
			s.fail(12, "after recovery, the high watermark of %s differs from its log end offset %d",
				s.check.name(id), len(first))
			return
		}
	}
}

// topicCreator creates a topic for the producers and consumers.
// It retries, and creates the topic again after a deletion.
type topicCreator struct {
	proc
	s     *Sim
	topic string
}

func (f *topicCreator) loop() {
	s := f.s
	s.agenda.after(s.between(200*time.Millisecond, time.Second), &f.proc, func() {
		if s.quiet {
			return
		}
		if _, there := s.check.head.TopicByName(f.topic); there {
			f.loop()
			return
		}
		n := s.nodes[s.rnd.IntN(len(s.nodes))]
		req := &controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{{
			Name: f.topic, NumPartitions: int32(1 + s.rnd.IntN(3)), ReplicationFactor: []int32{1, 2, 3, 3, 3}[s.rnd.IntN(5)],
		}}}
		if topic := req.GetTopics()[0]; s.opt.Transactions {
			topic.ReplicationFactor = 3
			if isInternal(f.topic) {
				topic.NumPartitions = internalPartitions
			}
		}
		op := active.NewOp(controller.CreateTopics, req, &metadatav1.Cause{Principal: f.name}, s.uuid())
		s.net.send(&f.proc, &n.proc, func() { n.submit(op, time.Second, func(active.Outcome) {}) })
		f.loop()
	})
}

// fencingSlack is the time allowed for committing a fencing, in addition to the session timeout.
const fencingSlack = 2 * time.Second

// watchSessions checks that a broker without heartbeats is fenced in time. The limit is the session timeout plus the
// controller's check interval, an eighth of it. Brokers that are silent together get the long timeout.
func (s *Sim) watchSessions() {
	s.agenda.after(500*time.Millisecond, nil, s.watchSessions)
	n := s.raft.leader
	if n == nil || !n.up || n.frozen || !n.open() || n.img.NextOffset() != s.check.head.NextOffset() {
		return
	}
	s.check.watchDirectories(n)
	for _, b := range s.brokers {
		reg, ok := n.img.Broker(b.id)
		if !ok || reg.Fenced {
			continue
		}
		last := max(n.heard[b.id], n.openedAt, n.thawedAt)
		silent, timeout := time.Duration(s.agenda.now-last), s.sessionLimit(n, last)
		if silent > timeout+s.opt.Session/8+fencingSlack {
			s.fail(7, "%s sent no heartbeat for %s but is not fenced; the session timeout is %s", b.name, silent, timeout)
			return
		}
	}
}

// noteSilence notes whether several brokers are fenced, disconnected or late. It runs after each step of the active
// controller, because even a moment of that extends a session.
func (n *node) noteSilence() {
	s, silent := n.s, 0
	for _, b := range s.brokers {
		reg, ok := n.img.Broker(b.id)
		late := n.heard[b.id] < max(s.agenda.now-int64(s.opt.Session/3), n.openedAt, n.thawedAt)
		if ok && reg.Fenced || late || !has(n.links, b.talk.link) {
			silent++
		}
	}
	if silent > 1 {
		n.severalSilentAt = s.agenda.now
	}
}

// sessionLimit returns how long the active controller n may wait for a broker that has been silent since last. When the
// others have returned, the session is still extended by twice the silence until then
// (docs/internals/design/elections.md#sessions).
func (s *Sim) sessionLimit(n *node, last int64) time.Duration {
	if s.agenda.now-n.severalSilentAt > int64(s.opt.Session) {
		return min(s.opt.Session+2*time.Duration(max(n.severalSilentAt-last, 0)), s.opt.LongSession)
	}
	return s.opt.LongSession * 3 / 2 // the first waits for the others for half a timeout
}
