package controller

import (
	"math"
	"slices"
)

const (
	// trimTrials bounds the time of trim to about a tenth of a second.
	trimTrials = 1_000_000
	// A round has trialsPerReplica trials for each replica that may move. A plan that continues another has fewer rounds.
	trialsPerReplica, firstRounds, resumedRounds = 50, 15, 2
	// warm is the heat of a round. A trial may waste that share of its replica's size, on average.
	warm = 0.15
	// The fine for one byte outside a span rises during a round, from at least fineFirst to fineLast. Below about 0.5,
	// it is cheaper to take a move back and pay the fine. So a round first undoes much of the plan, and then rebuilds it.
	fineFirst, fineLast = 0.2, 20.0
)

// trimmer searches for a plan that is as even as the current one, and copies less. It uses simulated annealing.
//
// A trial moves a random replica, or two of one topic. It must keep the racks and the spread of the topic. It may take
// bytes out of their spans for a fine, and it may cost a little, because the way from one large move to three small
// ones leads through worse plans. Only a plan without a fine counts as a result.
type trimmer struct {
	*planner
	dice        dice
	roundTrials int
	// movable has the partitions that a trial may change. changed has those with a copy, and some that had one.
	movable, changed []*plannedPartition
	// tight is set for the brokers that are short of room. bytes has the accepted weights. Both are by index.
	tight []bool
	bytes []span
	// fee is added to the cost of each copy. It favors a few large moves over many small ones.
	fee int64
	// cost is relative to the best plan so far, and journal has the steps since that plan.
	cost    int64
	journal []replicaStep
	// excess sums up how far the brokers are outside their spans, and the disks above their ceilings.
	excess   int64
	improved bool
}

// trim makes the plan cheaper, and reports whether it changed it.
func (p *planner) trim() bool {
	if !p.moving || p.trials <= 0 || len(p.open) < 2 {
		return false
	}
	t, rounds := newTrimmer(p), resumedRounds
	if len(t.movable) == 0 {
		return false
	}
	if !p.resumed {
		rounds = firstRounds
		t.narrow()
	}
	if t.setSpans(0, false); !t.improved && t.goodEnough() {
		return false
	}
	for round := 0; round < rounds && 2*t.roundTrials <= p.trials && !t.goodEnough(); round++ {
		t.anneal(warm, fineFirst*float64(int(1)<<(round%3)))
	}
	t.anneal(0, math.MaxInt32) // removes the waste that the heat left, and is all that a large cluster has time for
	p.listHeld()
	return t.improved
}

func newTrimmer(p *planner) *trimmer {
	t := &trimmer{planner: p, dice: dice(p.trials), tight: make([]bool, len(p.brokers)), movable: make([]*plannedPartition, 0, len(p.parts))}
	var largest, copied int64
	for _, part := range p.parts {
		largest, part.topic.spans = max(largest, part.size), nil
		if part.listed = part.copies(); part.listed {
			t.changed, copied = append(t.changed, part), copied+part.weight
		}
		if part.listed || !part.pinned {
			t.movable, t.roundTrials = append(t.movable, part), t.roundTrials+trialsPerReplica*len(part.to)
		}
	}
	t.fee = copied / int64(50*len(t.changed)+1)
	for _, b := range p.brokers {
		for _, d := range b.disks {
			if d.ceiling = max(d.final, d.limits[fillEven]); d.relieved {
				d.ceiling = max(d.final, d.limits[fillRelieved])
			}
			t.tight[b.index] = t.tight[b.index] || d.final+largest > d.limits[fillEven]
		}
	}
	return t
}

// narrow searches for more even bytes, if levelBytes did not get well within the tolerance. Otherwise a later plan may
// find them, and move the same partitions back. It aims at even bytes on all brokers, then within each rack, and then
// at half the way there.
func (t *trimmer) narrow() {
	for i, way := range [...]float64{1, 1, 0.5} {
		t.setSpans(way, i == 0)
		for round := 0; round < 2 && t.excess > 0 && 4*t.roundTrials <= t.trials; round++ {
			t.cost = -5 * t.excess // the most that the result may cost, as in levelBytes
			t.anneal(warm, 1+float64(round))
		}
		if t.excess == 0 {
			return
		}
	}
}

// goodEnough reports whether the search could save at most a twelfth of what is copied, recent moves included.
// Every plan copies the replicas that must leave, and what brings each broker into its span.
func (t *trimmer) goodEnough() bool {
	var copied, recent, forced, arriving, leaving int64
	before := slices.Clone(t.weights)
	for _, part := range t.parts {
		recent += part.weight * int64(index(t.Settled[part.key()]))
		if !part.listed {
			continue
		}
		gone := len(part.to) - len(part.from)
		for _, b := range part.from {
			before[b.index] += part.weight
			gone += index(b.gone != "")
		}
		for _, b := range part.to {
			before[b.index] -= part.weight
			copied += part.weight * int64(index(!part.wasOn(b)))
		}
		forced += part.weight * int64(max(gone, index(rackPairs(part.to) < rackPairs(part.from))))
	}
	for i, s := range t.bytes {
		arriving, leaving = arriving+max(s.low-before[i], 0), leaving+max(before[i]-s.high, 0)
	}
	return copied-max(forced, arriving, leaving) <= (copied+recent)/12
}

// copies reports whether the plan copies the partition.
func (part *plannedPartition) copies() bool {
	return slices.ContainsFunc(part.to, func(b *plannedBroker) bool { return !part.wasOn(b) })
}

// anneal runs one round, in which the fine rises. It ends at the best plan so far.
func (t *trimmer) anneal(heat, fine float64) {
	trials := min(t.roundTrials, t.trials)
	rising := math.Pow(max(fineLast/fine, 1), 1/float64(trials))
	for end := t.trials - trials; t.trials > end; t.trials-- {
		fine *= rising
		if first, second := t.draw(); first.part != nil {
			t.try(first, second, heat, fine)
		}
	}
	for _, s := range slices.Backward(t.journal) {
		t.shift(s.reverse())
		t.commit(s.reverse())
	}
	t.cost, t.journal = 0, t.journal[:0]
}

func (s replicaStep) reverse() replicaStep { return replicaStep{s.part, s.to, s.from} }

// try takes the steps if they cost less than a random allowance, which grows with their size and the heat.
func (t *trimmer) try(first, second replicaStep, heat, fine float64) {
	cost, excess := t.price(first)+t.price(second), t.excess
	allowance := heat*float64(first.part.weight+t.fee)*t.dice.exponential() - float64(cost)
	if allowance+fine*float64(excess) < 0 {
		return
	}
	t.shift(first)
	t.shift(second)
	if fine*float64(t.excess-excess) > allowance {
		t.shift(second.reverse())
		t.shift(first.reverse())
		return
	}
	for _, s := range [...]replicaStep{first, second} {
		if s.part != nil {
			t.commit(s)
			t.journal = append(t.journal, s)
		}
	}
	if t.cost += cost; t.cost < 0 && t.excess == 0 {
		t.cost, t.journal, t.improved = 0, t.journal[:0], true
	}
}

func (t *trimmer) price(s replicaStep) int64 {
	if s.part == nil {
		return 0
	}
	return (s.part.weight + t.fee) * int64(index(s.part.wasOn(s.from))-index(s.part.wasOn(s.to)))
}

// shift applies a step to the weights, the disks and the excess.
func (t *trimmer) shift(s replicaStep) {
	if s.part != nil {
		t.add(s.part, s.from, -1)
		t.add(s.part, s.to, 1)
	}
}

func (t *trimmer) add(part *plannedPartition, b *plannedBroker, n int64) {
	weight, accepted := &t.weights[b.index], t.bytes[b.index]
	t.excess += accepted.distance(*weight+n*part.weight) - accepted.distance(*weight)
	*weight += n * part.weight
	disks := t.disksOf(part, b)
	for _, d := range disks {
		final := d.final + n*part.size/int64(len(disks))
		t.excess += max(final, d.ceiling) - max(d.final, d.ceiling)
		d.final = final
	}
}

// commit applies the rest of a step.
func (t *trimmer) commit(s replicaStep) {
	part := s.part
	part.to[slices.Index(part.to, s.from)] = s.to
	if counts := part.topic.counts; counts != nil {
		counts[s.from.index]--
		counts[s.to.index]++
	}
	if !part.listed {
		part.listed, t.changed = true, append(t.changed, part)
	}
}
