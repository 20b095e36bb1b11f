package controller

import (
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/planner"
)

// maxListedMoves bounds the moves in a response, and those that one request starts (I20).
const maxListedMoves = 1_000

// BalanceInput is all that a plan reads. It never changes, so any goroutine may use it.
type BalanceInput struct {
	*survey
	usage UsageSnapshot
	// onlyRemovals limits the plan to the moves that empty the brokers in removing.
	onlyRemovals bool
	// previous is the plan to continue, or nil.
	previous *planner.Proposal
}

func (e *Env) balanceInput(s *survey) *BalanceInput {
	// If the other moves only wait for the brokers to settle, a removal is planned with them, or its replicas move twice.
	in := &BalanceInput{survey: s, usage: e.UsageReports.Snapshot(s.img), onlyRemovals: len(s.removing) > 0 && !s.soonAutomatic()}
	if e.Balancer.previousRoles == s.roles() {
		in.previous = e.Balancer.previous
	}
	return in
}

// PrepareBalance returns the input of a plan for a request. If it names brokers to remove, the plan empties those and
// the ones that are already being removed, and does nothing else.
func PrepareBalance(img *fsm.Image, env *Env, remove []int32) Decision[*BalanceInput] {
	in := env.balanceInput(env.survey(img))
	for _, id := range remove {
		if _, known := in.brokers[id]; known && !slices.Contains(in.removing, id) {
			in.removing = append(in.removing, id)
		}
		in.onlyRemovals, in.previous = true, nil
	}
	slices.Sort(in.removing)
	return Decision[*BalanceInput]{Reply: in}
}

// BalancePlan is a proposal of the planner, with what the balancer found about the running moves. Its methods are the
// decisions that need a plan. They run on a later image, and skip what has changed since.
type BalancePlan struct {
	*BalanceInput
	proposal *planner.Proposal
	// incoming sums up the running copies by destination, and running counts the reassignments.
	incoming map[int32]copies
	running  int32
	// hopeless lists the balancer's running moves that cannot finish.
	hopeless []hopelessMove
	// marks lists the marks of moved partitions that must be set, renewed or deleted.
	marks []fsm.Mark
	// laggard is a broker that has restarted and is not yet back in all its ISRs, or -1.
	laggard int32
	// leaving has the brokers that are being emptied. leavingCopied is how much of their replicas has been copied.
	leaving       map[int32]bool
	leavingCopied int64
}

type hopelessMove struct {
	id  fsm.PartitionID
	why string
}

// Plan runs the planner. It visits every partition, so the event loop must not call it.
func (in *BalanceInput) Plan() (*BalancePlan, error) {
	p := &BalancePlan{BalanceInput: in, proposal: &planner.Proposal{}, incoming: map[int32]copies{}, laggard: -1, leaving: map[int32]bool{}}
	usage := in.usage.Usage(in.img)
	o := planner.PlanOptions{
		Exclude: in.removing, ForcedOnly: in.onlyRemovals, Previous: in.previous,
		ManualTopics: in.ExcludedTopics, Settled: map[fsm.PartitionID]bool{}, Vacated: map[fsm.PartitionID][]int32{},
	}
	if !in.onlyRemovals {
		o.Dead = in.dead
	}
	for m := range in.img.Marks(fsm.MarkMoved) {
		p.reviewMark(m, o.Settled)
	}
	for m := range in.img.Marks(fsm.MarkVacated) {
		p.reviewVacated(m, o.Vacated)
	}
	for topic := range in.img.Topics() {
		for n, part := range topic.Partitions() {
			p.reviewPartition(fsm.PartitionID{Topic: topic.ID(), Partition: n}, &part, usage)
		}
	}
	var err error
	if p.proposal, err = planner.Plan(in.img, usage, o); err != nil {
		return nil, fmt.Errorf("plan moves: %w", err)
	}
	// The planner also empties unregistered brokers. The balancer gives those time to return, like any other.
	p.proposal.Moves = slices.DeleteFunc(p.proposal.Moves, func(m planner.Move) bool {
		return !containsAny(m.From, o.Exclude) && !containsAny(m.From, o.Dead) &&
			(in.onlyRemovals || slices.ContainsFunc(m.From, func(id int32) bool { return !in.brokers[id].registered }))
	})
	return p, nil
}

// markInterval is how often the mark of a running move is renewed. A mark lasts that much longer than
// balance.replica.stay.ms, so the stay counts from the end of the move.
func markInterval(stay time.Duration) time.Duration { return max(stay/12, time.Second) }

func movedKey(id fsm.PartitionID) fsm.MarkKey {
	return fsm.MarkKey{Kind: fsm.MarkMoved, ID: id.Topic, Partition: id.Partition}
}

// reviewMark renews the mark of a running move, and deletes one that has expired.
func (p *BalancePlan) reviewMark(m fsm.Mark, settled map[fsm.PartitionID]bool) {
	id, age := fsm.PartitionID{Topic: m.ID, Partition: m.Partition}, p.now.Sub(time.UnixMilli(m.TimeMs))
	part, _ := p.img.Partition(id)
	switch running := len(part.Adding) > 0; {
	case running && age >= markInterval(p.Stay):
		m.TimeMs = p.now.UnixMilli()
		p.marks = append(p.marks, m)
	case running || age < p.Stay+markInterval(p.Stay):
		settled[id] = true
	default:
		p.marks = append(p.marks, fsm.Mark{MarkKey: m.MarkKey})
	}
}

// vacatedStays is how long a partition avoids a broker that it has left, as a multiple of balance.replica.stay.ms. The
// default gives a day. Sizes have changed by then, so a return is a new decision.
const vacatedStays = 24

// reviewVacated notes a broker that a partition has left, or deletes the mark if it has expired. A dead or removed
// broker loses its marks, because it must be filled again if it returns.
func (p *BalancePlan) reviewVacated(m fsm.Mark, vacated map[fsm.PartitionID][]int32) {
	gone := !p.brokers[m.Broker].registered || p.img.Removing(m.Broker) || slices.Contains(p.dead, m.Broker)
	if gone || p.now.Sub(time.UnixMilli(m.TimeMs)) >= vacatedStays*p.Stay {
		p.marks = append(p.marks, fsm.Mark{MarkKey: m.MarkKey})
		return
	}
	id := fsm.PartitionID{Topic: m.ID, Partition: m.Partition}
	vacated[id] = append(vacated[id], m.Broker)
}

// reviewPartition notes the partition's running copies, its lagging replicas, and those that must leave.
func (p *BalancePlan) reviewPartition(id fsm.PartitionID, part *fsm.Partition, usage planner.Usage) {
	if len(part.Adding)+len(part.Removing) > 0 {
		p.running++
	}
	leaves := false
	for _, broker := range part.Replicas {
		if slices.Contains(p.removing, broker) || slices.Contains(p.dead, broker) {
			p.leaving[broker], leaves = true, true
		}
	}
	if len(part.ISR) == len(part.Replicas) || part.Leader == noLeader {
		return
	}
	why := ""
	for _, broker := range without(part.Replicas, part.ISR...) {
		if !slices.Contains(part.Adding, broker) {
			if p.brokers[broker].active && !p.img.Removing(broker) &&
				p.unchangedFor(broker) < p.DeadAfter && p.whyCannotCopy(broker, part, 0) == "" {
				p.laggard = broker
			}
			continue
		}
		copied := usage.Copied[planner.ReplicaID{Partition: id, Broker: broker}]
		left := max(usage.Sizes[id]-copied, 0)
		p.incoming[broker] = p.incoming[broker].plus(left)
		if leaves {
			p.leavingCopied += copied
		}
		if why == "" {
			why = p.whyCannotCopy(broker, part, left)
		}
	}
	mark, marked := p.img.Mark(movedKey(id))
	if why != "" &&
		(containsAny(part.Replicas, p.removing) || p.Mode == topicconfig.BalanceAuto && marked && !mark.ByOperator) {
		p.hopeless = append(p.hopeless, hopelessMove{id, why})
	}
}

// whyCannotCopy returns why a replica will not get the bytes that it lacks, or "" if it may.
func (p *BalancePlan) whyCannotCopy(broker int32, part *fsm.Partition, lacks int64) string {
	if !p.brokers[broker].active {
		if down := p.unchangedFor(broker); down >= p.DeadAfter {
			return fmt.Sprintf("broker %d has been down for %s", broker, rounded(down))
		}
		return ""
	}
	directory := part.DirectoryOf(broker)
	if b, _ := p.img.Broker(broker); !b.Online(directory) {
		return fmt.Sprintf("its log directory on broker %d has failed", broker)
	}
	why := ""
	for _, d := range p.usage[broker].Directories {
		if directory != fsm.UnassignedDirectory && fsm.UUID(d.GetDirectory()) != directory {
			continue
		}
		if d.GetCapacityBytes() == 0 || d.GetFreeBytes()+d.GetReclaimableBytes()-d.GetReserveBytes() >= lacks {
			return ""
		}
		why = fmt.Sprintf("broker %d has no room for the rest of it", broker)
	}
	return why
}

// outcome describes the plan, with the moves that are still to start.
func (p *BalancePlan) outcome(moves []planner.Move) *balanceOutcome {
	o := &balanceOutcome{at: p.now, plan: p.describe(moves), running: p.running}
	auto := p.Mode == topicconfig.BalanceAuto
	for _, problem := range p.proposal.Problems {
		// A copy in the same rack beats none.
		dead := slices.Contains(p.dead, problem.Broker) && problem.Code != planner.ProblemRacks
		full := problem.Code == planner.ProblemDiskFull
		if slices.Contains(p.removing, problem.Broker) && !full || auto && (dead || full && p.fillsItsDisk(problem.Broker)) {
			o.problems = append(o.problems, problemText(problem))
		}
	}
	for id := range p.leaving {
		if auto || slices.Contains(p.removing, id) {
			o.progress.replicas += int64(p.img.NumReplicasOf(id))
			o.progress.copied = p.leavingCopied
		}
	}
	return o
}

// fillsItsDisk reports whether a broker's replicas take at least 1 % of its disks. Otherwise other files fill them, as
// on a laptop, and no move could help.
func (p *BalancePlan) fillsItsDisk(broker int32) bool {
	return slices.ContainsFunc(p.proposal.Brokers, func(b planner.BrokerPlan) bool { return b.ID == broker && b.Before.Bytes*100 >= b.Capacity })
}

func problemText(problem planner.Problem) string {
	if problem.Partitions > 1 {
		return fmt.Sprintf("%s (%d partitions are affected)", problem.Text, problem.Partitions)
	}
	return problem.Text
}

func (p *BalancePlan) describe(moves []planner.Move) *controllerv1.BalancePlan {
	plan := &controllerv1.BalancePlan{NumMoves: int32(len(moves)), CountsOnly: p.proposal.CountsOnly}
	for i, m := range moves {
		if plan.Bytes += m.Bytes; i < maxListedMoves {
			plan.Moves = append(plan.Moves, &controllerv1.BalanceMove{
				Topic: m.Topic, PartitionId: m.Partition, From: m.From, To: m.To, Bytes: m.Bytes, Reason: moveReason(m),
			})
		}
	}
	return plan
}

// BalanceReasonPrefix starts the reason code of every move that the balancer chose. The [planner.MoveCode] follows.
const BalanceReasonPrefix = "balance_"

func moveReason(m planner.Move) *metadatav1.Reason {
	return &metadatav1.Reason{Code: BalanceReasonPrefix + string(m.Code), Text: m.Reason}
}

func containsAny(list, wanted []int32) bool {
	return slices.ContainsFunc(wanted, func(id int32) bool { return slices.Contains(list, id) })
}
