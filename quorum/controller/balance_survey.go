package controller

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// sighting is the state of a broker, and since when the balancer has seen it in that state. The metadata has no times,
// so a new controller counts from its claim.
type sighting struct {
	registered, active bool
	// epoch is set only for an active broker. A broker that restarts again and again without serving stays down.
	epoch int64
	since time.Time
}

// survey is the balancer's view of the brokers at one moment. Its cost follows the number of brokers.
//
// Three kinds of obstacle hold moves back. Each is a sentence, or empty:
//
//	             removal   auto    `skiff balance apply`
//	halted       waits     waits   only an unconfirmed restore refuses it
//	outage       goes on   waits   is refused
//	unsettled    goes on   waits   goes on
type survey struct {
	topicconfig.Balance
	img *fsm.Image
	now time.Time
	// brokers has every id that is registered, has replicas, or is being removed.
	brokers map[int32]sighting
	// removing and dead are the brokers to empty, in ascending order.
	removing, dead            []int32
	halted, outage, unsettled string
}

func (e *Env) survey(img *fsm.Image) *survey {
	s := &survey{Balance: topicconfig.BalanceOf(img, e.Defaults.Topics), img: img, now: e.Now, brokers: map[int32]sighting{}}
	for m := range img.Marks(fsm.MarkRemoving) {
		s.removing, s.brokers[m.Broker] = append(s.removing, m.Broker), sighting{}
	}
	for id := range img.Hosts() {
		s.brokers[id] = sighting{}
	}
	for b := range img.Brokers() {
		s.brokers[b.ID] = sighting{registered: true}
		if b.Active() {
			s.brokers[b.ID] = sighting{registered: true, active: true, epoch: b.Epoch}
		}
	}
	var down []int32
	for _, id := range slices.Sorted(maps.Keys(s.brokers)) {
		seen, before := s.brokers[id], e.Balancer.brokers[id]
		if seen.since = before.since; seen != before || seen.since.IsZero() {
			seen.since = e.Now
		}
		s.brokers[id] = seen
		if img.Removing(id) {
			continue
		}
		if !seen.active && img.NumReplicasOf(id) > 0 {
			down = append(down, id)
		}
		if s.unchangedFor(id) < s.Settle && s.unsettled == "" {
			s.unsettled = fmt.Sprintf("broker %d or the controller has just started or stopped; balancing begins in %s",
				id, rounded(s.Settle-s.unchangedFor(id)))
		}
	}
	if lag := e.Balancer.lag; lag.ongoing || e.Now.Sub(lag.at) < s.Settle {
		s.unsettled = fmt.Sprintf("broker %d is catching up, or has only just caught up", lag.broker)
	}
	s.noteOutage(down)
	s.halted = s.whyHalted(down, e.UsageReports.Missing(img))
	return s
}

// noteOutage decides whether a broker that is down counts as dead. With several down, the likely cause is a failed
// network or rack, and copying all their replicas would overload the rest.
func (s *survey) noteOutage(down []int32) {
	if len(down) > 1 {
		s.outage = brokersAre(down) + " down; start them, or run `skiff broker remove` for those that will not return"
	}
	if len(down) != 1 {
		return
	}
	switch id := down[0]; {
	case s.held(id):
		s.outage = fmt.Sprintf("broker %d is down for maintenance; end that with `skiff broker resume %[1]d`", id)
	case s.unchangedFor(id) >= s.DeadAfter || s.markedDead(id):
		s.dead = down
	default:
		s.outage = fmt.Sprintf("broker %d is down; it counts as dead in %s", id, rounded(s.DeadAfter-s.unchangedFor(id)))
	}
}

// whyHalted returns why not even a removal may start a move. A plan cannot use a broker that is restarting, so it would
// overload the others.
func (s *survey) whyHalted(down, withoutUsage []int32) string {
	if !s.img.Confirmed() {
		return "the restore is not confirmed; check `skiff quorum awaiting`, then run `skiff quorum confirm`"
	}
	if len(withoutUsage) > 0 {
		return brokersAre(withoutUsage) + " yet to report disk usage"
	}
	for _, id := range down {
		if s.unchangedFor(id) < s.Settle && !s.markedDead(id) {
			return fmt.Sprintf("broker %d is down, and may be restarting", id)
		}
	}
	return ""
}

// automatic reports whether the balancer may start moves that no removal needs.
func (s *survey) automatic() bool {
	return s.soonAutomatic() && s.halted == "" && s.unsettled == ""
}

// soonAutomatic is like automatic, but ignores the obstacles that usually end by themselves.
func (s *survey) soonAutomatic() bool { return s.Mode == topicconfig.BalanceAuto && s.outage == "" }

// roles lists the brokers that may receive replicas, and those that must give up all.
func (s *survey) roles() string {
	var open []int32
	for b := range s.img.Brokers() {
		if b.Active() && b.AcceptsReplicas() {
			open = append(open, b.ID)
		}
	}
	return fmt.Sprint(open, s.removing, s.dead)
}

func (s *survey) unchangedFor(broker int32) time.Duration { return s.now.Sub(s.brokers[broker].since) }

// held reports whether an operator has drained or fenced a broker.
func (s *survey) held(id int32) bool {
	b, ok := s.img.Broker(id)
	return ok && (b.Drained() || b.HeldFenced())
}

func (s *survey) markedDead(id int32) bool {
	_, ok := s.img.Mark(fsm.MarkKey{Kind: fsm.MarkDead, Broker: id})
	return ok
}

func rounded(d time.Duration) time.Duration { return max(d.Round(time.Second), time.Second) }

// brokersAre returns for example "broker 4 is" or "brokers 4, 5 are".
func brokersAre(ids []int32) string {
	if len(ids) == 1 {
		return fmt.Sprintf("broker %d is", ids[0])
	}
	return "brokers " + strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ") + " are"
}
