package controller

import "slices"

// preferences evens out the preferred leaders by reordering replica lists. That copies no data.
type preferences struct {
	leveler
	// shared[a][b] lists the partitions that prefer broker a and also have b, by index. It may have outdated entries.
	shared [][][]*plannedPartition
}

// newPreferences takes the partitions from the end of the list first.
func newPreferences(brokers []*plannedBroker, numBrokers int, parts []*plannedPartition) *preferences {
	f := &preferences{shared: make([][][]*plannedPartition, numBrokers)}
	f.leveler = leveler{brokers: brokers, load: make([]int64, numBrokers), shift: f.pass}
	for _, part := range parts {
		f.add(part)
	}
	return f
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
		if part := row[to.index][last]; part.to[0] == from {
			return part
		}
		row[to.index] = row[to.index][:last]
	}
	return nil
}

// pass moves one preferred leadership along the shortest chain of partitions.
//
// The two brokers need not share a partition. For example, changing [1 2] to [2 1] and [2 3] to [3 2] moves one
// leadership from broker 1 to broker 3.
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
			if part := f.between(b, to); part != nil {
				for f.prefer(part, to); b != from; b = previous[b.index] {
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
	at := slices.Index(part.to, b)
	part.to[0], part.to[at] = b, part.to[0]
	f.add(part)
}

// levelLeaders reorders the partitions that move anyway first, because that adds no move.
func (p *planner) levelLeaders() {
	parts := make([]*plannedPartition, 0, len(p.parts))
	for _, moves := range [...]bool{false, true} {
		p.eachPartition(func(part *plannedPartition) {
			if slices.Equal(part.from, part.to) != moves {
				parts = append(parts, part)
			}
		})
	}
	p.levelWithHysteresis(&newPreferences(p.open, len(p.brokers), parts).leveler)
}

// levelPreferences reorders plain replica lists in place, until the brokers are the first equally often.
func levelPreferences(brokers []int32, lists [][]int32) {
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
	newPreferences(p.brokers, len(p.brokers), backward).run()
	for i, part := range p.parts {
		copy(lists[i], idsOfPlanned(part.to))
	}
}
