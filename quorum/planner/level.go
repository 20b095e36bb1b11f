package planner

import (
	"cmp"
	"math"
	"slices"
)

// leveler evens out one kind of load between brokers: the replicas of a topic, bytes or leaderships.
type leveler struct {
	brokers []*plannedBroker
	// load has the load of each broker, by index. shift keeps it up to date.
	load []int64
	// weights breaks ties, and may be nil.
	weights []int64
	// share is the accepted difference, as a share of the larger load. A difference of 1 is always accepted, because a
	// move would only reverse it.
	share float64
	// shift moves some load and reports whether it did. If not, it may name more destinations that would fail too.
	shift func(from, to *plannedBroker) (ok bool, hopeless func(*plannedBroker) bool)
}

// apart reports whether two brokers differ by more than the tolerance.
func (l *leveler) apart(from, to *plannedBroker) bool {
	difference := l.load[from.index] - l.load[to.index]
	return difference > 1 && float64(difference) > l.share*float64(l.load[from.index])
}

// run shifts load from the fullest broker to the emptiest that can take some.
//
// It compares pairs and needs no average, which racks and disks of unequal size may put out of reach. It ends because
// each shift lowers the sum of the squared loads.
func (l *leveler) run() {
	for shifted := true; shifted; { // a shift may have opened the way for a pair that failed before
		shifted = l.sweep()
	}
}

// sweep shifts load until each pair is even or has failed once.
func (l *leveler) sweep() (shifted bool) {
	if len(l.brokers) == 0 {
		return false
	}
	least := l.extreme(l.brokers, nil, emptiest)
	var sources []*plannedBroker
	for _, b := range l.brokers {
		if l.apart(b, least) {
			sources = append(sources, b)
		}
	}
	failed := map[*plannedBroker][]bool{} // the destinations that a source has given up, by index
	for len(sources) > 0 {
		from := l.extreme(sources, nil, fullest)
		skip := failed[from]
		to := l.extreme(l.brokers, skip, emptiest) // never nil: from is not skipped
		if !l.apart(from, to) {
			if skip == nil { // the other sources are even closer to the emptiest broker
				break
			}
			sources = slices.DeleteFunc(sources, func(b *plannedBroker) bool { return b == from })
			continue
		}
		ok, hopeless := l.shift(from, to)
		if shifted = shifted || ok; ok {
			continue
		}
		if skip == nil {
			skip = make([]bool, len(l.load))
			failed[from] = skip
		}
		if hopeless != nil {
			for _, b := range l.brokers {
				skip[b.index] = skip[b.index] || hopeless(b)
			}
		}
		skip[from.index], skip[to.index] = false, true
	}
	return shifted
}

// The signs for leveler.extreme.
const emptiest, fullest = 1, -1

// extreme returns the first of the emptiest or fullest brokers. skip is by index, and may be nil.
//
// A large plan spends much of its time here. Equal loads are common, so the tie is broken without a branch.
func (l *leveler) extreme(brokers []*plannedBroker, skip []bool, sign int64) (best *plannedBroker) {
	loads, weights := l.load, l.weights
	if weights == nil {
		weights = loads
	}
	bestLoad, bestWeight := int64(math.MaxInt64-1), int64(0)
	for _, b := range brokers {
		if skip != nil && skip[b.index] {
			continue
		}
		if load, weight := sign*loads[b.index], sign*weights[b.index]; load < bestLoad+int64(index(weight < bestWeight)) {
			best, bestLoad, bestWeight = b, load, weight
		}
	}
	return best
}

// share returns the accepted difference between two brokers. It is tighter once moves have begun.
func (p *planner) share() float64 {
	if p.moving {
		return float64(p.Tolerance.Percent) / 150
	}
	return float64(p.Tolerance.Percent) / 100
}

// levelWithHysteresis runs a leveler only if moves have begun or the full tolerance is exceeded.
func (p *planner) levelWithHysteresis(l *leveler) {
	shift := l.shift
	l.share, l.shift = p.share(), func(from, to *plannedBroker) (bool, func(*plannedBroker) bool) {
		ok, hopeless := shift(from, to)
		p.moving = p.moving || ok
		l.share = p.share()
		return ok, hopeless
	}
	l.run()
}

func inRack(rack int) func(*plannedBroker) bool {
	return func(b *plannedBroker) bool { return b.rack == rack }
}

// topicSpread holds the replicas of one topic while they are evened out. The slices are by broker index.
type topicSpread struct {
	*planner
	counts, topicWeights []int64
	// queues has the replicas that may leave, those that are only planned first.
	queues [][]*plannedPartition
}

// spreadTopics evens out each topic. The small topics come last, so that their spare replicas can even out the bytes.
func (p *planner) spreadTopics() {
	n := len(p.brokers)
	s := &topicSpread{planner: p, counts: make([]int64, n), topicWeights: make([]int64, n), queues: make([][]*plannedPartition, n)}
	l := &leveler{brokers: p.open, load: s.counts, weights: p.weights, shift: s.shift}
	topics := slices.DeleteFunc(slices.Clone(p.topics), func(t *plannedTopic) bool { return len(t.parts) < 2 })
	slices.SortStableFunc(topics, func(a, b *plannedTopic) int { return cmp.Compare(b.parts[0].weight, a.parts[0].weight) })
	for _, t := range topics {
		clear(s.counts)
		clear(s.topicWeights)
		for i := range s.queues {
			s.queues[i] = s.queues[i][:0]
		}
		for _, current := range [...]bool{false, true} {
			for _, part := range t.parts {
				for _, b := range part.to {
					if part.wasOn(b) == current {
						s.add(part, b)
					}
				}
			}
		}
		l.run()
	}
}

func (s *topicSpread) add(part *plannedPartition, b *plannedBroker) {
	s.counts[b.index]++
	s.topicWeights[b.index] += part.weight
	if part.mayLeave(b) {
		s.queues[b.index] = append(s.queues[b.index], part)
	}
}

// shift moves one replica of the topic.
//
// If only replicas that must stay could go there, it takes a detour through a third broker. Otherwise a later plan
// would move one of those replicas a second time.
func (s *topicSpread) shift(from, to *plannedBroker) (bool, func(*plannedBroker) bool) {
	direct := s.choose(from, to)
	if direct.found {
		s.move(direct)
		return true, nil
	}
	if n := len(s.queues[from.index]); n > 0 && int64(n) < s.counts[from.index] {
		for _, via := range s.open {
			if s.effort -= n + len(s.queues[via.index]); s.effort <= 0 {
				break
			}
			if in, out := s.choose(from, via), s.choose(via, to); in.found && out.found {
				s.move(out)
				s.move(in)
				return true, nil
			}
		}
	}
	if !direct.rackOpen {
		return false, inRack(to.rack)
	}
	return false, nil
}

// choice is the best replica to move between two brokers, if one was found.
type choice struct {
	replicaStep
	// at is the replica's index in the queue, and seen how much of the queue was searched.
	at, seen int
	// rackOpen is set if the racks allow a move.
	found, rackOpen bool
}

// choose prefers a step that copies nothing more. Among the others, it chooses the size that also evens out the topic's
// bytes.
func (s *topicSpread) choose(from, to *plannedBroker) choice {
	ideal := (s.topicWeights[from.index] - s.topicWeights[to.index]) / max(s.counts[from.index]-s.counts[to.index], 1)
	queue := s.queues[from.index]
	c, bestMiss := choice{}, int64(0)
	for compared := 0; c.seen < len(queue) && compared < s.sample; c.seen++ {
		step := replicaStep{queue[c.seen], from, to}
		if !step.keepsRacks() {
			continue
		}
		if c.rackOpen = true; step.part.isOn(to) || !s.fits(step, replicaStep{}, fillEven) {
			continue
		}
		compared += index(!step.undoes())
		miss := max(step.part.weight-ideal, ideal-step.part.weight)
		if cost := step.cost(); cost <= 0 {
			miss = cost - 1
		} else if step.undoes() {
			miss = math.MaxInt64
		}
		if !c.found || miss < bestMiss {
			c.replicaStep, c.at, c.found, bestMiss = step, c.seen, true, miss
		}
	}
	return c
}

func (s *topicSpread) move(c choice) {
	queue := s.queues[c.from.index]
	queue[c.at] = queue[0]
	if queue = queue[1:]; c.cost() > 0 { // the next search starts with other replicas
		queue = append(queue[c.seen-1:], queue[:c.seen-1]...)
	}
	s.queues[c.from.index] = queue
	s.take(c.replicaStep)
	s.counts[c.from.index]--
	s.topicWeights[c.from.index] -= c.part.weight
	s.add(c.part, c.to)
}
