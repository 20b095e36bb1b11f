package balancing

import (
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
//   - A small disk that was above 80 % is at most as full. Small disks do not widen the range of other brokers.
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
			bytes[id].high = float64(after[id])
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
// It is a Lagrangian relaxation. Give each limit a price: a positive one is charged for every unit above the upper end
// of the range and refunded for every unit below it, and a negative one likewise for the lower end. An assignment
// within the limits pays nothing or gets a refund, so its copied bytes are at least its total with prices. With
// prices instead of limits the partitions are independent, and the smallest total is the sum of their cheapest
// placements. So that sum is a lower bound for any prices. The search for good prices only makes it tighter.
//
// The search stops when the bound reaches enough.
func (g *goal) lowerBound(moved, enough float64) float64 {
	prices, slope, direction, scale := g.table(), g.table(), g.table(), g.scales()
	best, pace, stalled := 0.0, 1.0, 0
	for round := 0; round < 20_000 && pace > 1e-4 && best < enough; round++ {
		total := g.cheapest(prices, slope)
		if stalled++; total > best {
			best, stalled = total, 0
		} else if stalled > 100 {
			pace, stalled = pace/2, 0
		}
		norm := 0.0
		for row := range prices {
			for id := range prices[row] {
				direction[row][id] = 0.8*direction[row][id] + 0.2*slope[row][id]
				norm += scale[row] * slope[row][id] * slope[row][id]
			}
		}
		if norm == 0 {
			break // the cheapest placements are within the limits, so the bound is exact
		}
		for row := range prices {
			for id, price := range prices[row] {
				if prices[row][id] += pace * (moved - total) / norm * scale[row] * direction[row][id]; price*prices[row][id] < 0 {
					prices[row][id] = 0
				}
			}
		}
	}
	return best
}

func (g *goal) table() [][]float64 {
	table := make([][]float64, len(g.limits))
	for row := range table {
		table[row] = make([]float64, len(g.brokers))
	}
	return table
}

// scales returns how fast the prices of each row change, so that replicas and bytes are comparable.
func (g *goal) scales() []float64 {
	var scales []float64
	all := 1.0
	for _, topic := range g.topics {
		sum := 0.0
		for _, p := range topic {
			sum += float64(p.size)
		}
		all += sum
		scales = append(scales, (sum+1)/float64(len(topic)*len(topic)))
	}
	return append(scales, 1/all)
}

// cheapest returns the smallest total for the prices. It sets slope to how far that assignment is outside each limit.
func (g *goal) cheapest(prices, slope [][]float64) float64 {
	total, bytes := 0.0, len(g.topics)
	for _, row := range slope {
		clear(row)
	}
	costs := make([]float64, len(g.brokers))
	var chosen []int32
	for t, topic := range g.topics {
		for i, p := range topic {
			size := float64(p.size)
			for id := range costs {
				costs[id] = size + prices[t][id] + size*prices[bytes][id]
			}
			for _, id := range p.replicas {
				costs[id] -= size
			}
			// Sets with a limit for each rack form a matroid, so taking the cheapest broker each time is optimal.
			for chosen = chosen[:0]; len(chosen) < len(p.replicas); {
				id := g.cheapestBroker(costs, chosen, g.perRack[t][i])
				chosen, total = append(chosen, id), total+costs[id]
				slope[t][id]++
				slope[bytes][id] += size
			}
		}
	}
	for row, limits := range g.limits {
		for id, r := range limits {
			end := min(max(slope[row][id], r.low), r.high)
			if prices[row][id] > 0 {
				end = r.high
			} else if prices[row][id] < 0 {
				end = r.low
			}
			total -= prices[row][id] * end
			slope[row][id] -= end
		}
	}
	return total
}

func (g *goal) cheapestBroker(costs []float64, chosen []int32, perRack int) int32 {
	best := int32(-1)
	for id := range int32(len(costs)) {
		if best >= 0 && costs[id] >= costs[best] || g.brokers[id].gone() || slices.Contains(chosen, id) {
			continue
		}
		if _, most := g.sharing(append(chosen, id)); most <= perRack {
			best = id
		}
	}
	return best
}

// meets reports whether an assignment is part of the goal.
func (g *goal) meets(topics [][]partition) bool {
	for row, limits := range g.limits {
		values := g.bytes(topics)
		if row < len(topics) {
			values = g.counts(topics[row])
			for i, p := range topics[row] {
				if _, most := g.sharing(p.replicas); most > g.perRack[row][i] {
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

// The bound is compared with all 6^5 assignments of five partitions to two of four brokers.
func TestBoundIsNeverAboveTheOptimum(t *testing.T) {
	t.Parallel()
	pairs := [][]int32{{0, 1}, {0, 2}, {0, 3}, {1, 2}, {1, 3}, {2, 3}}
	var bounds, optima float64
	for seed := range uint64(20) {
		dice := rand.New(rand.NewPCG(seed, 1))
		sizes := dice.Perm(100)
		assignment := func(n int) [][]partition {
			var all []partition
			for _, size := range sizes[:5] {
				all, n = append(all, partition{int64(size), pairs[n%6]}), n/6
			}
			return [][]partition{all[:3], all[3:]}
		}
		s := &start{topics: assignment(dice.IntN(7776))}
		for _, rack := range pick(dice, "aaaa", "aabc") {
			s.brokers = append(s.brokers, brokerStart{rack: string(rack), capacity: 1 << 20})
		}
		g, optimum := newGoal(s, assignment(dice.IntN(7776))), math.Inf(1)
		for n := range 7776 {
			if end := assignment(n); g.meets(end) {
				optimum = min(optimum, float64(s.distance(end)))
			}
		}
		bound := g.lowerBound(2*optimum, math.Inf(1))
		if bound > optimum+1e-6 {
			t.Errorf("seed %d: the bound is %.2f, but %.0f bytes are enough", seed, bound, optimum)
		}
		bounds, optima = bounds+bound, optima+optimum
	}
	if bounds < optima/2 {
		t.Errorf("the bounds add up to %.0f, and the optima to %.0f", bounds, optima)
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
