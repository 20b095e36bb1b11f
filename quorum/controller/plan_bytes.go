package controller

import (
	"iter"
	"math"
	"slices"
)

// levelBytes evens out the weights of the brokers, and reports whether moves are running or planned.
//
// It uses the cheapest transfers first. Swapping replicas of 10 GB and 9 GB copies 19 GB to shift 1 GB. A transfer must
// shift at least a fifth of what it copies.
func (p *planner) levelBytes() bool {
	for _, yield := range [...]float64{0.9, 0.5, 0.2} {
		p.levelWithHysteresis(&leveler{brokers: p.open, load: p.weights, shift: func(from, to *plannedBroker) (bool, func(*plannedBroker) bool) {
			return p.shiftBytes(&transfer{planner: p, from: from, to: to, yield: yield})
		}})
	}
	return p.moving
}

// transfer is the search for steps that shift weight between two brokers, and keep the spread of their topic.
type transfer struct {
	*planner
	from, to *plannedBroker
	// yield is the lowest accepted ratio of gain to cost.
	yield float64
	// gap is the difference of the brokers, and need the gain that makes them even. A gain below least is not worth a move.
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
	spare, direct := topic.count(t.from) > topic.count(t.to), !first.part.isOn(t.to)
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
	if score > t.score && (second.part == nil || second.allowed()) && t.fits(first, second, fillEven) && t.fits(second, first, fillEven) {
		t.best, t.score = [...]replicaStep{first, second}, score
	}
}

// trimmer takes back planned copies or replaces them with smaller ones, as long as no rule gets worse.
type trimmer struct {
	*planner
	// low and high bound the weight of each broker, by index.
	low, high []int64
	best      [2]replicaStep
	cost      int64
}

func (p *planner) trim() {
	t := &trimmer{planner: p, low: make([]int64, len(p.brokers)), high: make([]int64, len(p.brokers))}
	if !t.bound(p.open) { // racks of unequal size cannot be even with each other
		for rack := range p.numRacks {
			t.bound(slices.DeleteFunc(slices.Clone(p.open), func(b *plannedBroker) bool { return b.rack != rack }))
		}
	}
	reserved := p.effort / 4 // for the last levelBytes
	for trimmed := true; trimmed; {
		trimmed = false
		for _, part := range p.parts {
			for p.effort > reserved && t.cheapen(part) {
				trimmed = true
			}
		}
	}
}

// bound lets the weights of some brokers vary within their current range, widened to the tolerance. It reports whether
// they are even.
func (t *trimmer) bound(brokers []*plannedBroker) bool {
	low, high := int64(math.MaxInt64), int64(0)
	for _, b := range brokers {
		low, high = min(low, t.weights[b.index]), max(high, t.weights[b.index])
	}
	slack := int64(t.share()*float64(high)) - (high - low)
	for _, b := range brokers {
		t.low[b.index], t.high[b.index] = low-max(slack/2, 0), high+max(slack/2, 0)
	}
	return slack >= 0
}

// cheapen takes back one copy of a partition, if need be together with a step of another partition of the topic.
func (t *trimmer) cheapen(part *plannedPartition) bool {
	t.best, t.cost = [2]replicaStep{}, 0
	for _, added := range part.to {
		for _, left := range part.from {
			if back := (replicaStep{part, added, left}); left.open && back.cost() < 0 && back.allowed() {
				t.explore(back)
			}
		}
	}
	t.take(t.best[:]...)
	return t.cost < 0
}

// explore considers the steps that restore the topic's spread after a copy is taken back.
func (t *trimmer) explore(back replicaStep) {
	topic, added, left := back.part.topic, back.from, back.to
	if topic.count(added) > topic.count(left) {
		t.consider(back, replicaStep{})
	}
	for other := range t.companions(back.part) {
		for _, b := range other.to {
			if b == left || b.open && b != added && topic.count(b) > topic.count(left) {
				t.consider(back, replicaStep{other, b, added})
			}
		}
		if !other.isOn(left) {
			continue
		}
		t.effort -= len(t.open) / 8
		for _, b := range t.open {
			if b != left && topic.count(added) > topic.count(b) {
				t.consider(back, replicaStep{other, left, b})
			}
		}
	}
}

func (t *trimmer) consider(first, second replicaStep) {
	cost := first.cost() + second.cost()
	if cost >= t.cost || second.part != nil && !second.allowed() {
		return
	}
	for _, b := range [...]*plannedBroker{first.from, first.to, second.from, second.to} {
		if b == nil {
			continue
		}
		if weight := t.weights[b.index] + first.effectOn(b) + second.effectOn(b); weight < t.low[b.index] || weight > t.high[b.index] {
			return
		}
	}
	if t.fits(first, second, fillEven) && t.fits(second, first, fillEven) {
		t.best, t.cost = [...]replicaStep{first, second}, cost
	}
}

// effectOn returns how the step changes a broker's weight.
func (s replicaStep) effectOn(b *plannedBroker) int64 {
	switch b {
	case s.from:
		return -s.part.weight
	case s.to:
		return s.part.weight
	}
	return 0
}
