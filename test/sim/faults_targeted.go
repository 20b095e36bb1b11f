package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/replica"
)

const (
	// targetTimeout is how long a targeted fault waits for its condition. ambushLook is the polling interval.
	targetTimeout  = 4 * time.Second
	targetInterval = 5 * time.Millisecond
)

// targetedFault injects a fault if the cluster is in the state where that fault is most dangerous.
// It reports whether it did.
type targetedFault func(rnd *rand.Rand, lasts time.Duration) bool

// injectTargeted picks a targeted fault and polls until its condition holds.
// Random timing would rarely hit these states.
func (s *Sim) injectTargeted(rnd *rand.Rand, lasts time.Duration) {
	moments := []targetedFault{
		s.whileCatchingUp, s.whileJoining, s.whileReplicating,
		s.whileDeciding, s.whileProposing, s.whileDeposed, s.whileDeposed,
	}
	s.strike(moments[rnd.IntN(len(moments))], rnd, lasts)
}

// strike polls until the condition of a targeted fault holds.
func (s *Sim) strike(f targetedFault, rnd *rand.Rand, lasts time.Duration) {
	until := s.agenda.now + int64(targetTimeout)
	var look func()
	look = func() {
		if !s.healed && s.agenda.now < until && !f(rnd, lasts) {
			s.later(targetInterval, look)
		}
	}
	look()
}

// anyLeader returns a partition that has a running leader and matches the predicate.
func (s *Sim) anyLeader(suits func(*hosted, *partitionModel, replica.DriverState) bool) (*hosted, *partitionModel) {
	for _, b := range s.brokers {
		if !b.up || b.frozen {
			continue
		}
		for _, id := range sortedKeys(b.replicas) {
			h, t := b.replicas[id], s.check.parts[id]
			if t == nil || t.leader != b.id || len(t.replicas) < 2 {
				continue
			}
			if st := h.solo.State(); st.Leader && suits(h, t, st) {
				return h, t
			}
		}
	}
	return nil, nil
}

// whileCatchingUp kills a leader while a follower outside the ISR has nearly caught up. The next leader then starts
// with a lower high watermark than clients have seen.
func (s *Sim) whileCatchingUp(rnd *rand.Rand, lasts time.Duration) bool {
	h, _ := s.anyLeader(func(h *hosted, t *partitionModel, st replica.DriverState) bool {
		return len(t.isr) > 1 && slices.ContainsFunc(t.replicas, func(id int32) bool {
			behind := st.End - int64(len(s.check.shadow(id, h.id)))
			return !slices.Contains(t.isr, id) && s.brokerByID(id).up && behind > 0 && behind < 8
		})
	})
	if h == nil {
		return false
	}
	s.tracef("fault: %s dies while a follower catches up", h)
	s.killAndRestart(h.b, rnd.IntN(3) == 0, lasts)
	return true
}

// whileJoining power-cycles a follower while its leader proposes to add it to the ISR. The proposal then refers to a
// process that no longer exists (KIP-903).
func (s *Sim) whileJoining(rnd *rand.Rand, _ time.Duration) bool {
	var joiner *broker
	h, _ := s.anyLeader(func(_ *hosted, t *partitionModel, st replica.DriverState) bool {
		for _, id := range st.MaximalISR {
			if !slices.Contains(t.isr, id) && s.brokerByID(id).up {
				joiner = s.brokerByID(id)
				return true
			}
		}
		return false
	})
	if h == nil {
		return false
	}
	s.tracef("fault: %s dies while it joins the ISR of %s", joiner.name, h)
	s.killAndRestart(joiner, rnd.IntN(4) > 0, time.Duration(20+rnd.IntN(200))*time.Millisecond)
	return true
}

// whileReplicating kills a leader or its followers while some records are not fully replicated.
func (s *Sim) whileReplicating(rnd *rand.Rand, lasts time.Duration) bool {
	h, t := s.anyLeader(func(_ *hosted, t *partitionModel, st replica.DriverState) bool {
		return len(t.isr) > 1 && st.End > st.High
	})
	if h == nil {
		return false
	}
	s.tracef("fault: some of %s die while it replicates", h)
	leader := rnd.IntN(2) == 0
	for _, id := range t.isr {
		if (id == h.b.id) == leader {
			s.killAndRestart(s.brokerByID(id), rnd.IntN(3) == 0, lasts)
		}
	}
	return true
}

// whileDeciding freezes the active controller, or moves its leadership, while an entry is in flight.
func (s *Sim) whileDeciding(rnd *rand.Rand, lasts time.Duration) bool {
	n := s.raft.leader
	if n == nil || !n.up || n.frozen || n.core.Status().InFlight == 0 {
		return false
	}
	switch rnd.IntN(3) {
	case 0:
		s.freezeNode(n, lasts+time.Second)
	case 1:
		s.isolate(&n.proc, lasts)
	default:
		s.tracef("fault: leadership moves while an entry is in flight")
		s.raft.elect(nil)
	}
	return true
}

// whileProposing delays a leader's next ISR proposal at the controller. Meanwhile the leader retries, succeeds, and
// loses the follower again. The controller must then reject the delayed proposal.
func (s *Sim) whileProposing(rnd *rand.Rand, _ time.Duration) bool {
	h, t := s.anyLeader(func(_ *hosted, t *partitionModel, _ replica.DriverState) bool {
		return slices.ContainsFunc(t.replicas, func(id int32) bool { return !slices.Contains(t.isr, id) && s.brokerByID(id).up })
	})
	if h == nil {
		return false
	}
	b := h.b
	b.slowAsk = func() time.Duration {
		b.slowAsk = nil
		s.tracef("fault: an ISR proposal of %s is delayed at the controller", b.name)
		for _, id := range t.replicas {
			if other := s.brokerByID(id); other != b && !slices.Contains(t.isr, id) {
				s.later(askTimeout+time.Second, func() { s.net.cutWay(&b.proc, &other.proc, 1) })
				s.later(askTimeout+12*time.Second, func() { s.net.cutWay(&b.proc, &other.proc, -1) })
			}
		}
		return askTimeout + time.Duration(7000+rnd.IntN(3000))*time.Millisecond
	}
	return true
}
