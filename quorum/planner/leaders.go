package planner

import "slices"

// preferences evens out the preferred leaders by reordering replica lists. That copies no data.
type preferences struct {
	leveler
	// shared[a][b] lists the partitions that prefer broker a and also have b, by index. It may have outdated entries.
	shared [][][]*plannedPartition
	parts  []*plannedPartition
	// keepTopics allows only changes that leave the partition's topic as even as it is.
	keepTopics bool
	changes    int
}

func newPreferences(brokers []*plannedBroker, numBrokers int) *preferences {
	f := &preferences{shared: make([][][]*plannedPartition, numBrokers)}
	f.leveler = leveler{brokers: brokers, load: make([]int64, numBrokers), shift: f.pass}
	return f
}

// reset selects the partitions to even out. Those that move anyway are reordered first, because that adds no move.
// Otherwise the last ones are.
func (f *preferences) reset(parts []*plannedPartition) {
	for _, part := range f.parts { // clearing all of shared for each small topic would take too long
		for _, a := range part.to {
			for _, b := range part.to {
				if row := f.shared[a.index]; row != nil {
					row[b.index] = row[b.index][:0]
				}
			}
		}
	}
	clear(f.load)
	f.parts, f.changes = parts, 0
	for _, moves := range [...]bool{false, true} {
		for _, part := range parts {
			if slices.Equal(part.from, part.to) != moves {
				f.add(part)
			}
		}
	}
}

func (f *preferences) add(part *plannedPartition) {
	first := part.to[0].index
	f.load[first]++
	if f.shared[first] == nil {
		f.shared[first] = make([][]*plannedPartition, len(f.shared))
	}
	for _, b := range part.to[1:] {
		if !part.fixed {
			f.shared[first][b.index] = append(f.shared[first][b.index], part)
		}
	}
}

// between returns a partition that prefers one broker and also has the other, or nil.
func (f *preferences) between(from, to *plannedBroker) *plannedPartition {
	row := f.shared[from.index]
	for row != nil && len(row[to.index]) > 0 {
		last := len(row[to.index]) - 1
		part := row[to.index][last]
		if part.to[0] == from && (!f.keepTopics || part.topic.ledBy(from) > part.topic.ledBy(to)) {
			return part
		}
		row[to.index] = row[to.index][:last]
	}
	return nil
}

// pass moves one preferred leadership along the shortest chain of partitions.
//
// The two brokers need not share a partition. For example, changing [1 2] to [2 1] and [2 3] to [3 2] moves one
// leadership from broker 1 to broker 3. The chain ends early at a broker that leads as little as the destination.
func (f *preferences) pass(from, to *plannedBroker) (bool, func(*plannedBroker) bool) {
	if part := f.between(from, to); part != nil {
		f.prefer(part, to)
		return true, nil
	}
	previous := make([]*plannedBroker, len(f.shared))
	previous[from.index] = from
	for queue := []*plannedBroker{from}; len(queue) > 0; queue = queue[1:] {
		for _, b := range f.brokers {
			if previous[b.index] != nil || f.between(queue[0], b) == nil {
				continue
			}
			previous[b.index], queue = queue[0], append(queue, b)
			if f.load[b.index] <= f.load[to.index] {
				for ; b != from; b = previous[b.index] {
					f.prefer(f.between(previous[b.index], b), b)
				}
				return true, nil
			}
		}
	}
	return false, func(b *plannedBroker) bool { return previous[b.index] == nil }
}

func (f *preferences) prefer(part *plannedPartition, b *plannedBroker) {
	f.load[part.to[0].index]--
	if f.changes++; f.keepTopics && part.topic.leaders != nil {
		part.topic.leaders[part.to[0].index]--
		part.topic.leaders[b.index]++
	}
	part.keepPositions() // so that a partition that gets its first leader back is no move
	at := slices.Index(part.to, b)
	part.to[0], part.to[at] = b, part.to[0]
	f.add(part)
}

// ledBy returns the number of the topic's partitions that prefer a broker.
func (t *plannedTopic) ledBy(b *plannedBroker) int {
	if t.leaders != nil {
		return int(t.leaders[b.index])
	}
	n := 0
	for _, part := range t.parts {
		n += index(part.to[0] == b)
	}
	return n
}

// levelLeaders evens out the preferred leaders of each topic, because one topic may carry all the traffic. Then it uses
// the remainders to even out the sums: a topic with 2, 1, 1 leaders may change to 1, 1, 2.
func (p *planner) levelLeaders() {
	f, parts := newPreferences(p.open, len(p.brokers)), make([]*plannedPartition, 0, len(p.parts))
	p.eachPartition(func(part *plannedPartition) {
		part.fixed = part.fixed || p.ForcedOnly && !part.copies()
		parts = append(parts, part)
	})
	for _, t := range p.topics {
		if !t.selected || len(t.parts) < 2 {
			continue
		}
		f.reset(t.parts)
		f.run()
		if p.moving = p.moving || f.changes > 0; len(t.parts) >= smallTopicPartitions {
			t.leaders = slices.Clone(f.load)
		}
	}
	f.keepTopics = true
	for again := true; again; again = f.changes > 0 { // a change may allow one that between has dropped
		f.reset(parts)
		p.levelWithHysteresis(new(f.leveler))
	}
}

// LevelPreferences reorders plain replica lists in place, until the brokers are the first equally often.
func LevelPreferences(brokers []int32, lists [][]int32) {
	p := &planner{byID: map[int32]*plannedBroker{}}
	for _, id := range brokers {
		p.broker(id)
	}
	for _, list := range lists {
		part := &plannedPartition{}
		for _, id := range list {
			part.to = append(part.to, p.broker(id))
		}
		p.parts = append(p.parts, part)
	}
	backward := slices.Clone(p.parts)
	slices.Reverse(backward)
	f := newPreferences(p.brokers, len(p.brokers))
	f.reset(backward)
	f.run()
	for i, part := range p.parts {
		copy(lists[i], idsOfPlanned(part.to))
	}
}
