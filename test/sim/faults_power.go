package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/replica"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// injectOutage injects one of the faults that can leave a single complete copy of a partition (I24).
func (s *Sim) injectOutage(rnd *rand.Rand, lasts time.Duration) {
	switch rnd.IntN(6) {
	case 0:
		s.wipe(s.brokers[rnd.IntN(len(s.brokers))], rnd)
	case 1, 2:
		s.strike(s.whileMoving, rnd, lasts)
	default:
		s.cutPower(rnd, lasts)
	}
}

// cutPower cuts the power of any set of brokers at the same moment. Shortly before, some of the others stop cleanly or
// are killed. All return in any order.
func (s *Sim) cutPower(rnd *rand.Rand, lasts time.Duration) {
	s.tracef("fault: a power failure begins")
	delay := time.Duration(rnd.IntN(500)) * time.Millisecond
	for _, b := range s.brokers {
		away := lasts + time.Duration(rnd.Int64N(int64(s.opt.Session)))
		if rnd.IntN(8) == 0 {
			away += 4 * s.opt.Session
		}
		switch rnd.IntN(8) {
		case 0:
		case 1:
			s.killAndRestart(b, false, away)
		case 2:
			s.stopAndRestart(b, away)
		default:
			s.later(delay, func() {
				if !s.healed {
					s.killAndRestart(b, true, away)
				}
			})
		}
	}
}

// whileMoving cuts the power of the original replicas while a new one is in the ISR, and cancels the reassignment
// before they are fenced.
func (s *Sim) whileMoving(rnd *rand.Rand, lasts time.Duration) bool {
	h, t := s.anyLeader(func(_ *hosted, t *partitionModel, st replica.DriverState) bool {
		return st.High > 0 && len(minus(t.isr, t.adding)) < len(t.isr)
	})
	if h == nil {
		return false
	}
	s.tracef("fault: the original replicas of %s lose power, and its reassignment is cancelled", h)
	for _, id := range minus(t.isr, t.adding) {
		if rnd.IntN(4) > 0 {
			s.killAndRestart(s.brokerByID(id), true, lasts)
		}
	}
	s.reassign(h, nil)
	return true
}

// reassign moves a partition to the target replicas. A nil target cancels the reassignment.
func (s *Sim) reassign(h *hosted, target []int32) {
	mover := s.operators[0]
	m := &move{&controllerv1.AlterReassignmentsRequest{
		Partitions: []*controllerv1.Reassignment{{Topic: h.topic, PartitionId: h.id.Partition}},
	}}
	if target != nil {
		m.req.Partitions[0].Replicas = &metadatav1.BrokerIDs{Ids: target}
	}
	mover.ask(m, opOf(s, s.plant.alterReassignments, m.req, mover.name, movesKind), func() {})
}

// wipe kills a broker, and deletes its logs of the partitions that continue without it. They start again from the
// leader's log start offset.
func (s *Sim) wipe(b *broker, rnd *rand.Rand) {
	if !b.up {
		return
	}
	away := 2*s.opt.Session + time.Duration(rnd.IntN(1000))*time.Millisecond
	s.later(away, func() {
		if reg, ok := s.check.head.Broker(b.id); b.up || !ok || !reg.Fenced {
			return
		}
		for _, dir := range b.online() {
			for _, id := range sortedKeys(dir.disks) {
				if t := s.check.parts[id]; t != nil && !t.counts(b.id) && !slices.Contains(t.lastKnown, b.id) {
					s.tracef("fault: %s of %s is wiped", s.check.name(id), b.name)
					s.stats.wiped++
					delete(dir.disks, id)
				}
			}
		}
	})
	s.killAndRestart(b, false, away+time.Millisecond)
}
