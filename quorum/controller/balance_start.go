package controller

import (
	"fmt"
	"maps"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/planner"
)

// The balancer starts few moves at a time, because a started move goes on during a rolling restart, and the next plan
// knows more. Brokers limit the speed.
const (
	// A broker gets fewCopies moves at once. It gets up to manyCopies while they add up to less than smallCopiesBytes.
	fewCopies, manyCopies, smallCopiesBytes = 4, 64, 1 << 30
	// maxMovesPerRound and maxMarksPerRound bound the time that a round takes in the event loop.
	maxMovesPerRound, maxMarksPerRound = 200, 1_000
	// maxMovedMarks leaves room for the marks of brokers. Beyond it, a moved partition gets no mark.
	maxMovedMarks = fsm.MaxMarks / 2
	// maxVacatedMarks leaves room for the marks of moved partitions, which matter more and expire sooner.
	maxVacatedMarks = maxMovedMarks / 2
)

// copies sums up the copies that one broker receives.
type copies struct {
	n     int
	bytes int64
}

func (c copies) plus(bytes int64) copies { return copies{c.n + 1, c.bytes + bytes} }

// hasRoom reports whether the broker may get another copy. An urgent one need not wait for those that only even out
// the load.
func (c copies) hasRoom(urgent bool) bool {
	return c.n < fewCopies || urgent && c.n < 2*fewCopies || c.n < manyCopies && c.bytes < smallCopiesBytes
}

// StartMoves ends a round of the balancer. It gives up moves that cannot finish, and starts the first moves of the plan
// for which the brokers have time. The reply is the number of moves started.
func (p *BalancePlan) StartMoves(img *fsm.Image, env *Env) Decision[int] {
	s, st := env.survey(img), p.starter(img, env)
	waiting := p.proposal.Moves
	if s.halted == "" && p.halted == "" {
		st.giveUpHopeless()
		all := s.automatic() && p.automatic() && p.laggard < 0 && slices.Equal(s.dead, p.dead)
		// Preferred leaders change last, because every copy can change the best choice.
		copying := p.running > 0 ||
			slices.ContainsFunc(waiting, func(m planner.Move) bool { return m.Code != planner.MoveLeaders })
		waiting = st.startSome(func(m planner.Move) bool {
			return all && (m.Code != planner.MoveLeaders || !copying) || containsAny(m.From, s.removing)
		})
		st.updateMarks()
	}
	outcome := p.outcome(waiting)
	outcome.running += int32(len(st.started))
	if st.refusal != "" && len(st.started) == 0 && p.running == 0 {
		outcome.problems = append(outcome.problems, st.refusal)
	}
	return Decision[int]{Batches: st.batches, Reply: len(st.started), Update: func(soft *SoftState) {
		b := soft.Balancer
		if p.laggard >= 0 {
			b.lag.broker = p.laggard
		}
		if p.laggard >= 0 || b.lag.ongoing {
			b.lag.ongoing, b.lag.at = p.laggard >= 0, s.now
		}
		if b.latest == nil || b.latest.progress != outcome.progress {
			b.progressAt = s.now
		}
		b.latest = outcome
		switch { // a plan during a restart starts nothing, so the one before it remains
		case p.Mode != topicconfig.BalanceAuto && len(p.removing) == 0:
			b.previous = nil
		case p.halted == "" && p.soonAutomatic() || len(st.started) > 0:
			b.previous, b.previousRoles = p.proposal, p.roles()
		}
	}}
}

// ApplyBalance starts the moves of the plan for an operator, in any mode. The brokers queue them.
func (p *BalancePlan) ApplyBalance(img *fsm.Image, env *Env, _ *controllerv1.ApplyBalanceRequest) Decision[*controllerv1.ApplyBalanceResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.ApplyBalanceResponse]{Refused: refused}
	}
	if s := env.survey(img); s.outage != "" {
		return refuse[*controllerv1.ApplyBalanceResponse](controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"no move was started, because %s", s.outage)
	}
	st := p.starter(img, env)
	for _, m := range p.proposal.Moves {
		if len(st.started) < maxListedMoves {
			st.start(m)
		}
	}
	if len(st.started) == 0 && st.refusal != "" {
		return refuse[*controllerv1.ApplyBalanceResponse](controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION, "%s",
			st.refusal)
	}
	return Decision[*controllerv1.ApplyBalanceResponse]{Batches: st.batches, Reply: &controllerv1.ApplyBalanceResponse{
		Started: p.describe(st.started), Remaining: int32(len(p.proposal.Moves) - len(st.started)),
	}}
}

// starter turns moves into batches. Each move has its own batch, and so its own reason in the history.
type starter struct {
	plan *BalancePlan
	// moves has the current image, and validates each move like an operator's.
	moves   *moving
	batches []*metadatav1.Batch
	started []planner.Move
	// marked counts the marks of the started moves.
	marked int
	// refusal is the error of the first move that failed that validation.
	refusal string
}

func (p *BalancePlan) starter(img *fsm.Image, env *Env) *starter {
	return &starter{plan: p, moves: &moving{view: newView(img), env: env}}
}

// unchanged returns a partition, and reports whether it is still as the plan saw it.
func (st *starter) unchanged(id fsm.PartitionID) (fsm.Partition, bool) {
	planned, _ := st.plan.img.Partition(id)
	now, ok := st.moves.partition(id)
	return now, ok && now.PartitionEpoch == planned.PartitionEpoch
}

// startSome starts the allowed moves whose destinations are not busy, and returns the others.
func (st *starter) startSome(allowed func(planner.Move) bool) (waiting []planner.Move) {
	incoming := maps.Clone(st.plan.incoming)
	for i, m := range st.plan.proposal.Moves {
		if len(st.started) == maxMovesPerRound {
			return append(waiting, st.plan.proposal.Moves[i:]...)
		}
		added := m.Added()
		busy := func(id int32) bool { return !incoming[id].hasRoom(isUrgent(m)) }
		if slices.ContainsFunc(added, busy) || !allowed(m) || !st.start(m) {
			waiting = append(waiting, m)
			continue
		}
		for _, id := range added {
			incoming[id] = incoming[id].plus(m.Bytes / int64(len(added)))
		}
	}
	return waiting
}

func isUrgent(m planner.Move) bool {
	return m.Code == planner.MoveBrokerDead || m.Code == planner.MoveBrokerRemoved || m.Code == planner.MoveDiskFull
}

// start starts a move if it is still valid, and reports whether it did.
//
// A partition with a lagging replica moves only if that is urgent, because a copy adds to its leader's load. A removal
// waits rather than lose a rack, for example while the rack's other broker is down.
func (st *starter) start(m planner.Move) bool {
	img, env := st.moves.img, st.moves.env
	part, ok := st.unchanged(m.ID)
	if !ok || len(part.ISR) < len(part.Replicas) && !isUrgent(m) || !allOf(m.Added(), active(img)) ||
		containsAny(m.From, st.plan.removing) && countRacks(img, m.To) < countRacks(img, m.From) {
		return false
	}
	rec, err := st.moves.move(&controllerv1.Reassignment{Topic: m.Topic, PartitionId: m.Partition, Replicas: &metadatav1.BrokerIDs{Ids: m.To}})
	if err != nil && st.refusal == "" {
		st.refusal = fmt.Sprintf("%s-%d cannot move: %s", m.Topic, m.Partition, err.GetMessage())
	}
	if rec == nil {
		return false
	}
	records := append([]*metadatav1.Record{changeRecord(rec)}, st.marksOf(m)...)
	st.batches, st.started = append(st.batches, env.batches(img, moveReason(m), records)...), append(st.started, m)
	return true
}

// marksOf returns the marks that keep later plans from undoing a move. A dead or removed broker gets none; see
// reviewVacated.
func (st *starter) marksOf(m planner.Move) []*metadatav1.Record {
	img, env := st.moves.img, st.moves.env
	if len(m.Added()) == 0 || !mayMarkMoves(img, st.marked+1) {
		return nil
	}
	records := []*metadatav1.Record{env.mark(movedKey(m.ID)).Record()}
	for _, id := range without(m.From, slices.Concat(m.To, st.plan.removing, st.plan.dead)...) {
		if img.NumMarks()+st.marked+len(records) < maxVacatedMarks {
			records = append(records,
				env.mark(fsm.MarkKey{Kind: fsm.MarkVacated, Broker: id, ID: m.ID.Topic, Partition: m.Partition}).Record())
		}
	}
	st.marked += len(records)
	return records
}

// giveUpHopeless cancels the moves that cannot finish, so that the next plan can choose other brokers. A move stays if
// cancelling it would endanger records.
func (st *starter) giveUpHopeless() {
	img := st.moves.img
	for _, h := range st.plan.hopeless[:min(len(st.plan.hopeless), maxMovesPerRound)] {
		if _, ok := st.unchanged(h.id); !ok {
			continue
		}
		topic, _ := img.Topic(h.id.Topic)
		rec, _ := st.moves.move(&controllerv1.Reassignment{Topic: topic.Name(), PartitionId: h.id.Partition})
		if rec == nil {
			continue
		}
		records := []*metadatav1.Record{changeRecord(rec)}
		if _, ok := img.Mark(movedKey(h.id)); ok {
			records = append(records, fsm.Mark{MarkKey: movedKey(h.id)}.Record())
		}
		st.batches = append(st.batches,
			st.moves.env.batches(img, reason(BalanceReasonPrefix+"cancelled", "the move cannot finish: %s", h.why), records)...)
	}
}

// updateMarks renews and deletes the marks that have not changed since the plan.
func (st *starter) updateMarks() {
	var records []*metadatav1.Record
	for _, m := range st.plan.marks[:min(len(st.plan.marks), maxMarksPerRound)] {
		planned, _ := st.plan.img.Mark(m.MarkKey)
		_, moved := st.moves.changed[fsm.PartitionID{Topic: m.ID, Partition: m.Partition}]
		if now, _ := st.moves.img.Mark(m.MarkKey); now == planned && !moved {
			records = append(records, m.Record())
		}
	}
	why := reason("marks_updated", "the balancer notes which partitions were moved recently")
	st.batches = append(st.batches, st.moves.env.batches(st.moves.img, why, records)...)
}

// markOperatorMoves returns the marks for an operator's reassignments. Without them, the balancer could undo a
// reassignment the moment that it ends.
func (e *Env) markOperatorMoves(img *fsm.Image, changes []*metadatav1.Record) []*metadatav1.Batch {
	if topicconfig.BalanceOf(img, e.Defaults.Topics).Mode != topicconfig.BalanceAuto || !mayMarkMoves(img, len(changes)) {
		return nil
	}
	var records []*metadatav1.Record
	for _, r := range changes {
		c := r.GetPartitionChange()
		m := e.mark(movedKey(fsm.PartitionID{Topic: fsm.UUID(c.GetTopicId()), Partition: c.GetPartitionId()}))
		m.ByOperator = true
		records = append(records, m.Record())
	}
	return e.batches(img, reason("marks_updated", "an operator places %s", counted(len(records), "partition")), records)
}

func mayMarkMoves(img *fsm.Image, n int) bool {
	return img.NumMarks()+n <= maxMovedMarks
}

func allOf(ids []int32, is func(int32) bool) bool {
	return !slices.ContainsFunc(ids, func(id int32) bool { return !is(id) })
}

// countRacks counts the racks of the registered brokers among ids.
func countRacks(img *fsm.Image, ids []int32) int {
	racks := map[string]bool{}
	for _, id := range ids {
		if b, ok := img.Broker(id); ok {
			racks[b.Rack] = true
		}
	}
	return len(racks)
}
