package controller

import (
	"fmt"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/planner"
)

// A plan costs about 10 µs for each partition. The pause after a plan grows with the cluster, so that planning takes
// at most a fifth of a core while replicas move, and a fiftieth otherwise.
const (
	busyPauseMin, busyPausePerPartition = time.Second, 50 * time.Microsecond
	idlePauseMin, idlePausePerPartition = 5 * time.Second, 500 * time.Microsecond
)

// Balancer is the soft state of the balancer, which works in rounds (docs/internals/design/replication.md#balancer):
//
//	CheckBalance             in the event loop   watches the brokers, ends removals, grows internal topics, decides whether a plan is due
//	BalanceInput.Plan        outside it          runs the planner on an image and a copy of the usage
//	BalancePlan.StartMoves   in the event loop   starts a few moves that are still valid
//
// The zero value is the state at the start of a claim. Losing it restarts the timers and the search for a plan.
type Balancer struct {
	brokers map[int32]sighting
	// lag is ongoing while the plans find a restarted broker outside an ISR. at is when a plan last confirmed or ended it.
	lag struct {
		broker  int32
		ongoing bool
		at      time.Time
	}
	// basis describes the input of the latest plan, which began at plannedAt.
	basis     planBasis
	plannedAt time.Time
	// latest is the outcome of the latest plan, or nil.
	latest *balanceOutcome
	// previous is the plan that the next one continues, if the brokers still have the roles in previousRoles.
	previous      *planner.Proposal
	previousRoles string
	// progressAt is when latest.progress last changed.
	progressAt time.Time
}

// planBasis changes if a new plan could differ from the last one.
type planBasis struct {
	stance       stance
	offset       int64
	usageChanges uint64
}

// stance is the part of a survey that decides which moves may start.
type stance struct {
	mode              string
	halted, automatic bool
	removing, dead    int
}

// CheckBalance is the balancer's periodic task. Its reply is the input of a plan, or nil if none is due. The caller
// does not repeat it until it has passed that plan to [BalancePlan.StartMoves].
func CheckBalance(img *fsm.Image, env *Env) Decision[*BalanceInput] {
	s := env.survey(img)
	var d Decision[*BalanceInput]
	var unregistered []int32
	if img.Confirmed() {
		d.Batches, unregistered = env.finishRemovals(s)
		d.Batches = append(d.Batches, env.markDead(s)...)
	}
	if len(d.Batches) == 0 && img.Confirmed() {
		d.Batches = env.growInternalTopics(s)
	}
	basis := planBasis{stance{s.Mode, s.halted != "", s.automatic(), len(s.removing), len(s.dead)}, img.AppliedOffset(), env.UsageReports.Changes()}
	if len(d.Batches) == 0 && env.Balancer.planDue(s, basis) {
		d.Reply = env.balanceInput(s)
	}
	d.Update = func(soft *SoftState) {
		soft.Balancer.brokers = s.brokers
		if d.Reply != nil {
			soft.Balancer.basis, soft.Balancer.plannedAt = basis, s.now
		}
		for _, id := range unregistered {
			soft.Liveness.Forget(id)
		}
	}
	return d
}

func (b *Balancer) planDue(s *survey, basis planBasis) bool {
	partitions, age := time.Duration(s.img.NumPartitions()), s.now.Sub(b.plannedAt)
	busy := b.latest != nil &&
		(b.latest.running > 0 || b.latest.plan.GetNumMoves() > 0 && s.automatic() || len(s.removing) > 0)
	switch {
	case age < max(busyPauseMin, partitions*busyPausePerPartition):
		return false
	case basis.stance != b.basis.stance:
		return true
	case !busy && age < max(idlePauseMin, partitions*idlePausePerPartition):
		return false
	case (busy || b.lag.ongoing || s.img.NumMarks() > 0) && age >= markInterval(s.Stay):
		return true // marks expire, and a move can be given up, without any change
	case s.Mode == topicconfig.BalanceOff && len(s.removing) == 0:
		return false
	}
	return basis != b.basis
}

// markDead records that a broker counts as dead, so that a new controller goes on replacing it without another wait.
// It deletes the mark when it no longer applies.
func (e *Env) markDead(s *survey) (batches []*metadatav1.Batch) {
	write := func(m fsm.Mark, why *metadatav1.Reason) {
		batches = append(batches, e.batches(s.img, why, []*metadatav1.Record{m.Record()})...)
	}
	for m := range s.img.Marks(fsm.MarkDead) {
		switch id, deleted := m.Broker, (fsm.Mark{MarkKey: m.MarkKey}); {
		case s.brokers[id].active:
			write(deleted, reason("broker_returned", "broker %d has returned", id))
		case s.img.NumReplicasOf(id) == 0:
			write(deleted, reason("broker_replaced", "other brokers have all replicas of broker %d", id))
		case s.held(id) || s.img.Removing(id):
			write(deleted, reason("broker_held", "an operator has drained, fenced or removed broker %d", id))
		}
	}
	for _, id := range s.dead {
		if s.Mode == topicconfig.BalanceAuto && !s.markedDead(id) {
			write(e.mark(fsm.MarkKey{Kind: fsm.MarkDead, Broker: id}),
				reason("broker_dead", "broker %d has been down for %s (%s)",
					id, rounded(s.unchangedFor(id)), topicconfig.BalanceDeadBrokerMs))
		}
	}
	return batches
}

// mark returns a mark that is set now.
func (e *Env) mark(key fsm.MarkKey) fsm.Mark {
	return fsm.Mark{MarkKey: key, TimeMs: max(e.Now.UnixMilli(), 1)}
}

// stallAfter is how long a broker may be emptied without any progress before that is reported as a problem.
const stallAfter = 10 * time.Minute

// balanceOutcome is what remains of a plan, for operators.
type balanceOutcome struct {
	at       time.Time
	plan     *controllerv1.BalancePlan
	problems []string
	running  int32
	// progress changes when a broker that is being emptied loses a replica, or a copy of one grows.
	progress struct{ replicas, copied int64 }
}

// BalanceSummary counts what the latest plan found, for metrics.
type BalanceSummary struct {
	Moves, Bytes, Problems, Removing int64
}

// Summary returns the counts of the latest plan.
func (b *Balancer) Summary(now time.Time) BalanceSummary {
	if b.latest == nil {
		return BalanceSummary{}
	}
	return BalanceSummary{
		Moves: int64(b.latest.plan.GetNumMoves()), Bytes: b.latest.plan.GetBytes(),
		Problems: int64(len(b.latest.problems) + len(b.stalled(now))), Removing: int64(b.basis.stance.removing),
	}
}

// stalled returns a problem if a broker should be emptied and nothing has happened for long. It catches the causes that
// the planner cannot see, such as a new replica that never fetches.
func (b *Balancer) stalled(now time.Time) []string {
	if b.latest == nil || b.latest.progress.replicas == 0 ||
		len(b.latest.problems) > 0 || now.Sub(b.progressAt) < stallAfter {
		return nil
	}
	return []string{fmt.Sprintf("%s must leave a dead or removed broker, but nothing was copied for %s; see `skiff reassign list`",
		counted(int(b.latest.progress.replicas), "replica"), rounded(now.Sub(b.progressAt)))}
}

// DescribeBalance returns the balancer's state with this plan. If p is nil, it uses the latest plan.
func (p *BalancePlan) DescribeBalance(img *fsm.Image, env *Env, _ *controllerv1.DescribeBalanceRequest) Decision[*controllerv1.DescribeBalanceResponse] {
	s, outcome := env.survey(img), env.Balancer.latest
	if p != nil {
		outcome = p.outcome(p.proposal.Moves)
	}
	reply := &controllerv1.DescribeBalanceResponse{Mode: s.Mode, Waiting: s.waiting()}
	if outcome == nil || p == nil && s.Mode == topicconfig.BalanceOff && len(s.removing) == 0 {
		outcome = &balanceOutcome{}
	} else {
		reply.Plan, reply.Running, reply.PlannedAtMs = outcome.plan, outcome.running, outcome.at.UnixMilli()
		reply.Problems = append(env.Balancer.stalled(env.Now), outcome.problems...)
	}
	usage := env.UsageReports.borrow(img)
	for _, kind := range []metadatav1.MarkKind{fsm.MarkRemoving, fsm.MarkDead} {
		for m := range img.Marks(kind) {
			reply.Departures = append(reply.Departures, &controllerv1.BrokerDeparture{
				BrokerId: m.Broker, Removing: kind == fsm.MarkRemoving, SinceMs: m.TimeMs,
				Replicas: int32(img.NumReplicasOf(m.Broker)), Bytes: usage.bytesOn(img, m.Broker),
			})
		}
	}
	return Decision[*controllerv1.DescribeBalanceResponse]{Reply: reply}
}

// waiting returns the obstacle that holds back the moves of the present mode.
func (s *survey) waiting() string {
	switch {
	case s.Mode == topicconfig.BalanceAuto && s.outage != "" && s.img.Confirmed() && len(s.removing) == 0:
		return s.outage
	case s.halted != "" && (s.Mode == topicconfig.BalanceAuto || len(s.removing) > 0):
		return s.halted
	case len(s.removing) > 0:
		return ""
	case s.Mode == topicconfig.BalanceAuto:
		return s.unsettled
	}
	return s.outage
}
