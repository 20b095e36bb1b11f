package planner

import (
	"iter"
	"math"
)

// levelBytes evens out the weights of the brokers.
//
// It uses the cheapest transfers first. Swapping replicas of 10 GB and 9 GB copies 19 GB to shift 1 GB. A transfer must
// shift at least a fifth of what it copies, and half between racks. Racks often cannot become even at any price.
//
// A dear transfer within a rack may allow a cheap one between racks, so it repeats until it finds none. Otherwise the
// next plan would find that transfer, and add it to moves that have begun.
func (p *planner) levelBytes() {
	for {
		p.levelAtYield(0.9)
		p.levelAtYield(0.5)
		if !p.levelAtYield(0.2) {
			return
		}
	}
}

// levelAtYield takes the transfers that shift at least that share of what they copy. It reports whether it took any.
func (p *planner) levelAtYield(yield float64) bool {
	before := p.steps
	shift := func(from, to *plannedBroker) (bool, func(*plannedBroker) bool) {
		if yield < 0.5 && from.rack != to.rack {
			return false, inRack(to.rack)
		}
		return p.shiftBytes(&transfer{planner: p, from: from, to: to, yield: yield})
	}
	p.levelWithHysteresis(&leveler{brokers: p.open, load: p.weights, shift: shift})
	return p.steps > before
}

// transfer is the search for steps that shift weight between two brokers, and keep the spread of their topic.
type transfer struct {
	*planner
	from, to *plannedBroker
	// yield is the lowest accepted ratio of gain to cost.
	yield float64
	// gap is the difference of the brokers, and need the gain that makes them even.
	// A gain below least is not worth a move.
	gap, need, least float64
	best             [2]replicaStep
	score            float64
}

// shiftBytes compares transfers for a sample of the source's replicas, and takes the best.
func (p *planner) shiftBytes(t *transfer) (bool, func(*plannedBroker) bool) {
	from, weight := t.from, float64(p.weights[t.from.index])
	t.gap = weight - float64(p.weights[t.to.index])
	t.need = max((t.gap-weight*p.share())/2, 1)
	t.least = weight / float64(len(from.held)) / 16
	rackOpen := false
	for seen := 0; seen < len(from.held) && p.effort > 0 && (seen < p.sample || t.score == 0); seen++ {
		from.cursor = (from.cursor + 1) % len(from.held)
		first := replicaStep{from.held[from.cursor], from, t.to}
		p.effort--
		if first.part.mayLeave(from) && first.keepsRacks() {
			rackOpen = true
			t.explore(first, seen < 4*p.sample) // or a few pairs that fail would use up the effort
		}
	}
	switch {
	case t.score > 0:
		p.take(t.best[:]...)
		return true, nil
	case !rackOpen:
		return false, inRack(t.to.rack)
	}
	return false, nil
}

// explore considers the transfers that start with one replica of the source. There are three kinds, and the last
// two need deep:
//
//	move    p: from -> to                   if from has more replicas of the topic
//	relay   p: from -> via, q: via -> to    the same, and cheaper if it changes a planned move
//	swap    p: from -> to,  q: to -> from
func (t *transfer) explore(first replicaStep, deep bool) {
	topic := first.part.topic
	spare, direct := topic.count(t.from) > topic.count(t.to), !first.part.isOn(t.to) && !first.undoes()
	if spare && direct {
		t.consider(first, replicaStep{})
	}
	if !deep {
		return
	}
	for other := range t.companions(first.part) {
		if direct && other.isOn(t.to) {
			t.consider(first, replicaStep{other, t.to, t.from})
		}
		for _, via := range other.to {
			in, out := replicaStep{first.part, t.from, via}, replicaStep{other, via, t.to}
			if spare && via.open && (!other.wasOn(via) || in.cost() <= 0) && in.allowed() {
				t.consider(in, out)
			}
		}
	}
}

// companions returns a sample of the other partitions of a topic.
func (p *planner) companions(part *plannedPartition) iter.Seq[*plannedPartition] {
	return func(yield func(*plannedPartition) bool) {
		parts := part.topic.parts
		for i := range min(len(parts)-1, 4*p.sample) {
			if p.effort--; !yield(parts[(int(part.id)+1+i)%len(parts)]) {
				return
			}
		}
	}
}

// consider keeps a transfer if it is the best so far. The first step is known to be allowed.
func (t *transfer) consider(first, second replicaStep) {
	out := float64(first.part.weight)
	in, kept, via := out, 0.0, 0.0 // what reaches the destination, what stays on the way, and the weight there
	switch second.to {
	case nil:
	case t.from:
		out -= float64(second.part.weight)
		in = out
	default:
		in = float64(second.part.weight)
		kept, via = out-in, float64(t.weights[first.to.index]-t.weights[t.to.index])
	}
	gain := min(out, in, t.gap-out, t.gap-in) - math.Abs(kept)/2
	cost := float64(first.cost() + second.cost())
	squares := out*(out-2*t.gap) + in*in + kept*(kept+2*via) // the change in the sum of the squared weights
	if gain < t.least || gain < t.yield*cost || squares >= 0 {
		return
	}
	// The term need/8 favors a few large moves over many small ones.
	score := min(gain, t.need) / (max(cost, 0) + t.need/8)
	if score > t.score && (second.part == nil || second.allowed()) &&
		t.fits(first, second, fillEven) && t.fits(second, first, fillEven) {
		t.best, t.score = [...]replicaStep{first, second}, score
	}
}
