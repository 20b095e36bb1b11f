package planner

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// PlanOptions configure [Plan].
type PlanOptions struct {
	// Topics limits the moves to these topics. Empty means all topics. The bytes of other topics still count.
	Topics []string
	// Exclude and Dead list the brokers to move all replicas off: those that an operator removes, and those that stay
	// fenced. An unregistered broker counts as removed.
	Exclude, Dead []int32
	// Replicas is the minimum replication factor. Partitions with more replicas keep them.
	Replicas int
	// ForcedOnly limits the plan to the moves that Exclude, Dead and Replicas require. Only those even out the leaders.
	ForcedOnly bool
	// Settled has the partitions that moved recently, and ManualTopics the topics that an operator places. Their
	// replicas make only forced moves. Settled ones also leave a disk that is above DiskLimitPercent.
	Settled      map[fsm.PartitionID]bool
	ManualTopics []string
	// Vacated has the brokers that a partition has left recently. It does not return to them to even out the bytes, and
	// for its topic only if no other replica can go there. A broker with less than two thirds of the average is not
	// avoided: something has changed since, for example a topic was deleted.
	Vacated map[fsm.PartitionID][]int32
	// Previous is the plan whose first moves have begun, or nil. The search starts from its other moves. A search from
	// scratch may aim at another assignment, which wastes the moves so far.
	Previous *Proposal
	// Tolerance says which brokers count as even. A zero field selects its default.
	Tolerance Tolerance
}

// Tolerance says when the bytes of two brokers count as even.
type Tolerance struct {
	// Percent is the accepted difference, as a share of the larger broker. The default is 10. A larger difference
	// starts moves, and they continue down to two thirds of it, so that noise does not start them again.
	Percent int
	// Bytes is the average size of a broker below which sizes are noise, and a plan counts replicas. The default is
	// 4 MiB.
	Bytes int64
}

// Plan returns the moves that balance a cluster. It is deterministic, and it fails only for an unknown topic.
//
// It first moves the replicas off dead and removed brokers, and adds missing ones. Then it applies these rules. A rule
// never makes an earlier one worse.
//
//  1. The replicas of a partition are in different racks.
//  2. No file system is above DiskLimitPercent.
//  3. Each topic has equally many replicas on all brokers, give or take one.
//  4. All brokers hold equally many bytes, within the tolerance.
//  5. All brokers are the preferred leader equally often: in each topic give or take one, and in sum within the tolerance.
//  6. The moves copy few bytes.
//
// The search changes a copy of the assignment, one or two replicas at a time. Only the difference between its start and
// its end is copied, so taking back a step is free (docs/internals/design/replication.md#planner). Greedy steps meet
// rules 1 to 4. They may miss an assignment that is as even and copies less.
//
// A running reassignment counts as finished. Brokers that are fenced, shutting down, cordoned or drained receive no
// replicas, and rules 3 to 5 ignore them. So a restart of a broker in a balanced cluster gives an empty plan.
func Plan(img *fsm.Image, usage Usage, o PlanOptions) (*Proposal, error) {
	for _, name := range o.Topics {
		if _, ok := img.TopicByName(name); !ok {
			return nil, fmt.Errorf("there is no topic %q", name)
		}
	}
	o.Tolerance = Tolerance{Percent: cmp.Or(o.Tolerance.Percent, 10), Bytes: cmp.Or(o.Tolerance.Bytes, 4<<20)}
	p := newPlanner(img, usage, o)
	p.resume()
	p.eachPartition(p.placeForced)
	// A relief may make room for a replica that belongs in that rack.
	for before := -1; p.steps > before && !o.ForcedOnly; {
		p.spreadRacks()
		before = p.steps
		p.relieveDisks()
	}
	p.spreadTopics()
	optional, weights := !p.moving, slices.Clone(p.weights)
	p.levelBytes()
	if optional && p.moving && !p.byCount && !p.worthStarting(weights) {
		p = newPlanner(img, usage, o)
		p.eachPartition(p.placeForced) // it moves nothing, and notes the problems
	}
	p.eachPartition((*plannedPartition).keepPositions)
	p.levelLeaders()
	return p.proposal(), nil
}

// span is the lowest and the highest weight of some brokers.
type span struct{ low, high int64 }

func (s span) with(other span) span { return span{min(s.low, other.low), max(s.high, other.high)} }

// worthStarting reports whether a plan for bytes alone improves enough on the weights before it. Racks or large
// replicas can keep brokers apart for good, and noise in the sizes would then start small moves at any time.
//
// The fullest or the emptiest of some uneven brokers must improve by a sixth of the tolerance, as in the smallest plan
// that makes two brokers even. A plan that mostly swaps replicas must do twice as much. Three times as much is enough
// for any broker.
func (p *planner) worthStarting(before []int64) bool {
	var copied, shifted int64
	for _, part := range p.parts {
		for _, b := range part.to {
			copied += part.weight * int64(index(!part.wasOn(b)))
		}
	}
	exceeds := func(high, low int64, sixths int) bool {
		return float64(high-low) > float64(low)*float64(sixths*p.Tolerance.Percent)/600
	}
	was := slices.Repeat([]span{{math.MaxInt64, 0}}, p.numRacks) // by rack; rack 0 stands for all
	is := slices.Clone(was)
	for _, b := range p.open {
		x, y := before[b.index], p.weights[b.index]
		if shifted += max(y-x, 0); exceeds(max(x, y), min(x, y), 3) {
			return true
		}
		for _, rack := range [...]int{0, b.rack} {
			was[rack], is[rack] = was[rack].with(span{x, x}), is[rack].with(span{y, y})
		}
	}
	sixths := 1 + index(copied > 2*shifted)
	for rack, s := range was {
		if exceeds(s.high, s.low, 6) && (exceeds(s.high, is[rack].high, sixths) || exceeds(is[rack].low, s.low, sixths)) {
			return true
		}
	}
	return false
}

// eachPartition calls fn for the partitions of the selected topics.
func (p *planner) eachPartition(fn func(*plannedPartition)) {
	for _, part := range p.parts {
		if part.topic.selected {
			fn(part)
		}
	}
}

// keepPositions puts the replicas that stay at their old positions. A step that was taken back may have changed them.
func (part *plannedPartition) keepPositions() {
	for at, b := range part.from {
		if now := slices.Index(part.to, b); now >= 0 {
			part.to[at], part.to[now] = b, part.to[at]
		}
	}
}
