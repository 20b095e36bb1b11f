package main

import (
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
)

// movesKind is the request kind of reassignments.
const movesKind = "AlterReassignments"

// newMover returns an operator that starts, changes, cancels and lists reassignments. Some target brokers are down or
// do not exist.
func (s *Sim) newMover(p proc) *operator {
	o := &operator{proc: p, s: s, think: s.opt.Moves}
	o.next = func() (modelledRequest, func(fsm.UUID) *active.Op) {
		s.listMoves()
		m := s.randomMove()
		if m == nil {
			return nil, nil
		}
		return m, opOf(s, s.plant.alterReassignments, m.req, o.name, movesKind)
	}
	return o
}

// move is a reassignment request for distinct partitions.
type move struct {
	req *controllerv1.AlterReassignmentsRequest
}

func (m *move) String() string {
	text := ""
	for _, item := range m.req.GetPartitions() {
		text += fmt.Sprintf("%s-%d ", item.GetTopic(), item.GetPartitionId())
		if item.Replicas == nil {
			text += "cancel "
		} else {
			text += fmt.Sprintf("to %v ", item.GetReplicas().GetIds())
		}
	}
	return text
}

// randomMove returns a random request, for topics with and without producers.
func (s *Sim) randomMove() *move {
	ids := sortedKeys(s.check.parts)
	if len(ids) == 0 {
		return nil
	}
	req := &controllerv1.AlterReassignmentsRequest{KeepReplicationFactor: s.rnd.IntN(4) == 0}
	for range 1 + s.rnd.IntN(3) {
		id := ids[s.rnd.IntN(len(ids))]
		item := &controllerv1.Reassignment{Topic: s.check.topicNames[id.Topic], PartitionId: id.Partition}
		if s.rnd.IntN(20) == 0 {
			item.PartitionId += 5 // an unknown partition
		}
		if slices.ContainsFunc(req.GetPartitions(), func(r *controllerv1.Reassignment) bool {
			return r.GetTopic() == item.GetTopic() && r.GetPartitionId() == item.GetPartitionId()
		}) {
			continue
		}
		if t := s.check.parts[id]; s.rnd.IntN(4) > 0 || !t.moving() && s.rnd.IntN(4) > 0 {
			item.Replicas = &metadatav1.BrokerIDs{Ids: s.randomTarget(t)}
		}
		req.Partitions = append(req.Partitions, item)
	}
	return &move{req}
}

// randomTarget returns a random replica list. Some lists are invalid.
func (s *Sim) randomTarget(t *partitionModel) []int32 {
	ids := make([]int32, len(s.brokers))
	for i, b := range s.brokers {
		ids[i] = b.id
	}
	s.rnd.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	n := len(minus(t.replicas, t.removing))
	if s.rnd.IntN(3) == 0 {
		n = 1 + s.rnd.IntN(min(4, len(ids)))
	}
	ids = ids[:min(n, len(ids))]
	switch s.rnd.IntN(30) {
	case 0:
		return nil
	case 1:
		return append(ids, ids[0])
	case 2:
		return append(ids, 99)
	}
	return ids
}

// expect predicts the result of each partition independently.
func (m *move) expect(c *checker) (answer string, writes bool) {
	for _, item := range m.req.GetPartitions() {
		code := m.expectedCode(c, item)
		answer += word(code) + " "
		t := c.partOf(item)
		writes = writes || code == controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED &&
			(item.Replicas == nil || t.aim(item.GetReplicas().GetIds(), c.controllerMinISR(item.GetTopic())).differs(t))
	}
	return answer, writes
}

func (m *move) answered(out active.Outcome) string {
	resp, _ := out.Reply.(*controllerv1.AlterReassignmentsResponse)
	return codes(resp.GetPartitions())
}

func (c *checker) partOf(item *controllerv1.Reassignment) *partitionModel {
	return c.parts[fsm.PartitionID{Topic: c.topics[item.GetTopic()], Partition: item.GetPartitionId()}]
}

// expectedCode returns the expected error code for one partition.
func (m *move) expectedCode(c *checker, item *controllerv1.Reassignment) controllerv1.ErrorCode {
	const bad = controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICA_ASSIGNMENT
	t, target := c.partOf(item), item.GetReplicas().GetIds()
	switch {
	case t == nil:
		return controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION
	case item.Replicas == nil && !t.moving():
		return controllerv1.ErrorCode_ERROR_CODE_NO_REASSIGNMENT_IN_PROGRESS
	case item.Replicas == nil && len(minus(t.replicas, t.adding)) == 0:
		return bad
	case item.Replicas == nil && len(t.isr) == 0 && len(t.adding) > 0:
		return bad
	case item.Replicas == nil:
		if !c.mayCancel(item.GetTopic(), t) {
			return bad
		}
		return controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED
	case len(target) == 0:
		return bad
	}
	for i, id := range target {
		if slices.Contains(target[:i], id) || !c.registered[id] || c.drained[id] && !slices.Contains(t.replicas, id) {
			return bad
		}
	}
	if m.req.GetKeepReplicationFactor() && len(target) != len(t.replicas)-len(t.removing) {
		return controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR
	}
	return controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED
}

// aim is the expected state of a partition after a reassignment request.
type aim struct{ replicas, isr, adding, removing []int32 }

// aim starts a reassignment, and completes it if possible. Replicas that an earlier reassignment is still adding must
// catch up too. Those that are no longer wanted must not raise the required ISR.
func (t *partitionModel) aim(target []int32, minISR int) aim {
	a := aim{isr: t.isr, adding: minus(target, minus(t.replicas, t.adding)), removing: minus(t.replicas, target)}
	if len(t.isr) > 0 && len(t.replicas)-len(t.adding) < minISR {
		a.removing = kept(a.removing, func(id int32) bool { return t.counts(id) || !slices.Contains(t.adding, id) })
	}
	slices.Sort(a.adding)
	slices.Sort(a.removing)
	a.replicas = append(slices.Clone(target), a.removing...)
	if a.complete(minISR) {
		return aim{replicas: target, isr: minus(t.isr, a.removing)}
	}
	return a
}

// mayCancel reports whether a cancellation leaves enough replicas with all acknowledged records. If unclean elections
// are allowed, one available replica is enough.
func (c *checker) mayCancel(topic string, t *partitionModel) bool {
	back, complete := t.back(), slices.Concat(t.isr, t.elr)
	staying := minus(complete, t.adding)
	switch {
	case len(t.adding) == 0:
		return true
	case c.settings.now.unclean(topic):
		return len(back.isr) > 0 || slices.ContainsFunc(back.replicas, func(id int32) bool { return c.available(t, id) })
	}
	return len(back.isr) > 0 && len(staying) >= min(len(complete), len(back.replicas), c.controllerMinISR(topic))
}

// back returns the state after a cancellation, before any election.
func (t *partitionModel) back() aim {
	return aim{replicas: minus(t.replicas, t.adding), isr: minus(t.isr, t.adding)}
}

func (a aim) differs(t *partitionModel) bool {
	return !slices.Equal(a.replicas, t.replicas) ||
		!slices.Equal(a.adding, t.adding) || !slices.Equal(a.removing, t.removing)
}

// plan predicts the replicas of each partition. A cancellation may cause an unclean election, which leaves only the
// leader in the ISR.
func (m *move) plan(c *checker) func() string {
	type goal struct {
		t    *partitionModel
		what string
		aim
	}
	var goals []goal
	for _, item := range m.req.GetPartitions() {
		if m.expectedCode(c, item) != controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED {
			continue
		}
		t := c.partOf(item)
		g := goal{t, fmt.Sprintf("%s-%d, which was %s", item.GetTopic(), item.GetPartitionId(), t), t.back()}
		if item.Replicas != nil {
			g.aim = t.aim(item.GetReplicas().GetIds(), c.controllerMinISR(item.GetTopic()))
		}
		goals = append(goals, g)
	}
	return func() string {
		for _, g := range goals {
			if g.differs(g.t) ||
				!slices.Equal(g.isr, g.t.isr) && !g.t.recovering && !slices.Equal(g.t.isr, []int32{g.t.leader}) {
				return fmt.Sprintf("%s: got %s, want %+v", g.what, g.t, g.aim)
			}
		}
		return ""
	}
}

// listMoves compares the reassignments in a broker's image with the model at the same metadata offset.
func (s *Sim) listMoves() {
	b := s.brokers[s.rnd.IntN(len(s.brokers))]
	if !b.up || b.img == nil {
		return
	}
	want := s.check.movesAt(b.img.NextOffset())
	if has := runningMoves(b.img); has != want {
		s.fail(1, "%s at metadata offset %d lists the moves %s; the records say %s", b.name, b.img.AppliedOffset(), has, want)
	}
}

// runningMoves formats the result of ListPartitionReassignments, sorted by topic and partition.
func runningMoves(img *fsm.Image) string {
	text := ""
	for t := range img.Topics() {
		for i, p := range t.Partitions() {
			if len(p.Adding)+len(p.Removing) > 0 {
				text += fmt.Sprintf("%s-%d: %v +%v -%v; ", t.Name(), i, p.Replicas, p.Adding, p.Removing)
			}
		}
	}
	return text
}
