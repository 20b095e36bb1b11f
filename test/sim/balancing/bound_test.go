package balancing

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// goal describes all assignments that are at least as well balanced as the one that a run ended with:
//
//   - No replica is on a dead or removed broker, and no partition has more replicas in one rack.
//   - Each broker's replicas of each topic, and its bytes, are between the lowest and the highest value that the run
//     ended with. If racks kept the brokers from becoming even, the range is that of the broker's rack.
//   - A small disk that was above 80 % is at most as full, and may be 4 % emptier.
//   - Small disks do not widen the range of other brokers.
//
// The goal does not say which replica goes where. It cannot be the fixed promise of 15 %: a cluster that starts at
// 15.1 % would have a bound near 0, which no balancer with hysteresis can approach.
type goal struct {
	*start
	// limits has one row for each topic, and a last one for bytes. perRack is by topic and partition.
	limits  [][]interval
	perRack [][]int
}

type interval struct{ low, high float64 }

func newGoal(s *start, end [][]partition) *goal {
	g := &goal{start: s}
	for _, topic := range end {
		g.limits = append(g.limits, s.ranges(s.counts(topic), func(r interval) bool { return r.high-r.low <= 1 }))
		var most []int
		for _, p := range topic {
			_, n := s.sharing(p.replicas)
			most = append(most, n)
		}
		g.perRack = append(g.perRack, most)
	}
	before, after := s.bytes(s.topics), s.bytes(end)
	bytes := s.ranges(after, func(r interval) bool { return r.high <= 1.15*r.low })
	for id, b := range s.brokers {
		if limit := b.capacity / 100 * 80; before[id] > limit {
			bytes[id] = interval{min(bytes[id].low, 0.96*float64(after[id])), float64(after[id])}
		} else {
			bytes[id].high = min(bytes[id].high, float64(max(limit, after[id])))
		}
	}
	g.limits = append(g.limits, bytes)
	return g
}

// span returns the range of the values of the brokers that stay, have a large disk, and are in the rack or any for "*".
func (s *start) span(values []int64, rack string) interval {
	r := interval{math.Inf(1), 0}
	for id, b := range s.brokers {
		if !b.gone() && !b.small && (rack == "*" || rack == b.rack) {
			r = interval{min(r.low, float64(values[id])), max(r.high, float64(values[id]))}
		}
	}
	return r
}

func (s *start) ranges(values []int64, even func(interval) bool) []interval {
	ranges := make([]interval, len(values))
	for id, b := range s.brokers {
		r := s.span(values, "*")
		if !even(r) {
			r = s.span(values, b.rack)
		}
		ranges[id] = interval{min(r.low, float64(values[id])), max(r.high, float64(values[id]))}
	}
	return ranges
}

// lowerBound returns bytes that every way to the goal must copy. It shares no code with the planner.
//
// The first bound allows fractions of replicas. That is too low if a few large replicas decide the cost. The search
// then splits it into cases, until it reaches enough or has tried too many.
func (g *goal) lowerBound(enough float64) float64 {
	places := g.places()
	p := g.program(places, enough)
	p.relax(math.Inf(1))
	s := &splitter{enough: 1, cases: casesMax}
	// A case limits how many large replicas arrive, stay or do either: for one topic or all, on one broker or all.
	for _, key := range []func(place) [3]int{
		func(x place) [3]int { return [3]int{x.topic, x.broker} },
		func(x place) [3]int { return [3]int{x.topic, x.broker, x.copies} },
		func(x place) [3]int { return [3]int{x.broker, x.copies} },
		func(x place) [3]int { return [3]int{x.topic, x.copies} },
		func(x place) [3]int { return [3]int{x.copies} },
	} {
		s.lists = append(s.lists, group(places, key)...)
	}
	return s.bound(p) * enough
}

// cannotBeEven reports whether it is proven that no assignment with these spreads of the topics has bytes within 15 %.
// For example, one replica may be larger than the share of a broker.
func (g *goal) cannotBeEven() bool {
	var total float64
	for _, bytes := range g.bytes(g.topics) {
		total += float64(bytes)
	}
	const step = 1.002
	mean := total / float64(len(g.brokers))
	for low := mean / 1.15; low <= mean; low *= step { // the emptiest broker has between low and low × step
		g.limits[len(g.topics)] = slices.Repeat([]interval{{low, low * step * 1.15}}, len(g.brokers))
		if g.lowerBound(2*total) <= 1.5*total { // no assignment copies more than total
			return false
		}
	}
	return true
}

// casesMax limits the search for one bound to some seconds.
const casesMax = 4_000

// place is a variable of the program. It is 1 if the broker ends with a replica of the partition.
type place struct {
	topic, partition, broker int
	size                     float64
	// copies is 1 if the broker starts without that replica.
	copies int
}

// places returns the variables, the largest partitions first.
func (g *goal) places() []place {
	var places []place
	for t, topic := range g.topics {
		for i, p := range topic {
			for id, b := range g.brokers {
				x := place{t, i, id, float64(p.size), 1}
				if slices.Contains(p.replicas, int32(id)) {
					x.copies = 0
				}
				if !b.gone() && p.size > 0 {
					places = append(places, x)
				}
			}
		}
	}
	slices.SortStableFunc(places, func(a, b place) int { return cmp.Compare(b.size, a.size) })
	return places
}

// group returns one sum for the places of each key.
func group(places []place, key func(place) [3]int) []sum {
	var sums []sum
	index := map[[3]int]int{}
	for v, x := range places {
		if _, ok := index[key(x)]; !ok {
			index[key(x)], sums = len(sums), append(sums, nil)
		}
		sums[index[key(x)]] = append(sums[index[key(x)]], term{v, 1})
	}
	return sums
}

// program states the goal, with bytes in multiples of unit.
//
// Each copy replaces a replica of the same size. So a replica that arrives costs half its size, and one that leaves
// the other half. The cheapest choice without limits is then the start, which saves the solver most of its work.
func (g *goal) program(places []place, unit float64) *program {
	base, costs := 0.0, make([]float64, len(places))
	for _, bytes := range g.bytes(g.topics) {
		base += float64(bytes) / unit / 2
	}
	for v, x := range places {
		costs[v] = x.size / unit * (float64(x.copies) - 0.5)
	}
	p := newProgram(base, costs)
	for _, s := range group(places, func(x place) [3]int { return [3]int{x.topic, x.partition} }) {
		x := places[s[0].variable]
		n := float64(len(g.topics[x.topic][x.partition].replicas))
		p.limit(s, interval{n, n})
	}
	for _, s := range group(places, func(x place) [3]int { return [3]int{x.topic, x.partition, g.firstInRack(x.broker)} }) {
		x := places[s[0].variable]
		if most := g.perRack[x.topic][x.partition]; most < min(len(s), len(g.topics[x.topic][x.partition].replicas)) {
			p.limit(s, interval{0, float64(most)})
		}
	}
	for _, s := range group(places, func(x place) [3]int { return [3]int{x.topic, x.broker} }) {
		x := places[s[0].variable]
		p.limit(s, g.limits[x.topic][x.broker])
	}
	for _, s := range group(places, func(x place) [3]int { return [3]int{x.broker} }) {
		for i, t := range s {
			s[i].factor = places[t.variable].size / places[0].size
		}
		r := g.limits[len(g.topics)][places[s[0].variable].broker]
		p.limit(s, interval{r.low / places[0].size, r.high / places[0].size})
	}
	return p
}

func (s *start) firstInRack(id int) int {
	return slices.IndexFunc(s.brokers, func(b brokerStart) bool { return b.rack == s.brokers[id].rack })
}

// meets reports whether an assignment is part of the goal.
func (g *goal) meets(topics [][]partition) bool {
	for row, limits := range g.limits {
		values := g.bytes(topics)
		if row < len(topics) {
			values = g.counts(topics[row])
			for i, p := range topics[row] {
				if _, most := g.sharing(p.replicas); most > g.perRack[row][i] ||
					slices.ContainsFunc(p.replicas, func(id int32) bool { return g.brokers[id].gone() }) {
					return false
				}
			}
		}
		for id, r := range limits {
			if v := float64(values[id]); v < r.low || v > r.high {
				return false
			}
		}
	}
	return true
}

// The bound is compared with all 6^5 assignments of five partitions to two of four brokers. A run may end anywhere, so
// the goal is that of a random assignment. With so few cases, the bound must also reach the optimum.
func TestBoundIsNeverAboveTheOptimum(t *testing.T) {
	t.Parallel()
	pairs := [][]int32{{0, 1}, {0, 2}, {0, 3}, {1, 2}, {1, 3}, {2, 3}}
	proofs := 0
	for seed := range uint64(60) {
		dice := rand.New(rand.NewPCG(seed, 1))
		sizes := dice.Perm(100)
		assignment := func(n int) [][]partition {
			var all []partition
			for _, size := range sizes[:5] {
				all, n = append(all, partition{int64(size), pairs[n%6]}), n/6
			}
			return [][]partition{all[:3], all[3:]}
		}
		s, end := &start{topics: assignment(dice.IntN(7776))}, assignment(dice.IntN(7776))
		for _, rack := range pick(dice, "aaaa", "aabc") {
			s.brokers = append(s.brokers, brokerStart{rack: string(rack), capacity: 1 << 20})
		}
		if seed%3 == 1 {
			s.brokers[0].small, s.brokers[0].capacity = true, 100
		}
		s.brokers[3].dead = seed%3 == 2
		for s.brokers[3].dead && s.counts(slices.Concat(end...))[3] > 0 {
			end = assignment(dice.IntN(7776))
		}
		g, anyBytes, optimum, canBeEven := newGoal(s, end), newGoal(s, end), math.Inf(1), false
		anyBytes.limits[2] = slices.Repeat([]interval{{0, 1000}}, 4)
		for n := range 7776 {
			if other := assignment(n); anyBytes.meets(other) {
				bytes := s.bytes(other)
				if canBeEven = canBeEven || 100*slices.Max(bytes) <= 115*slices.Min(bytes); g.meets(other) {
					optimum = min(optimum, float64(s.distance(other)))
				}
			}
		}
		if bound := g.lowerBound(2*optimum + 1); bound > optimum+1e-6 || bound < 0.99*optimum {
			t.Errorf("seed %d: the bound is %.2f, and the optimum %.0f", seed, bound, optimum)
		}
		if seed%3 == 0 && g.cannotBeEven() {
			if proofs++; canBeEven {
				t.Errorf("seed %d: an even assignment exists", seed)
			}
		}
	}
	if proofs == 0 {
		t.Error("cannotBeEven was never true")
	}
}

// distance returns the bytes of the replicas that are not where they started.
func (s *start) distance(end [][]partition) int64 {
	var sum int64
	for t, topic := range end {
		for i, p := range topic {
			for _, id := range p.replicas {
				if !slices.Contains(s.topics[t][i].replicas, id) {
					sum += p.size
				}
			}
		}
	}
	return sum
}
