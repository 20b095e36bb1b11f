package assignor

import (
	"cmp"
	"container/heap"
	"slices"
)

// passesMax bounds the time of Uniform. Equal subscriptions need one pass. Only a long chain of overlapping
// subscriptions needs many, and its next assignment continues from the result.
const passesMax = 100

// Uniform gives all members nearly the same number of partitions. Afterwards no partition could move to a subscriber
// that has at least two partitions fewer than its owner.
//
// Members keep their partitions where that rule allows it. If all subscriptions are equal, it moves the fewest
// partitions that are possible, and takes O((members + partitions) x log members).
func Uniform(g Group) [][]Partition {
	u := uniform{load: make([]int, len(g.Members))}
	for _, p := range g.pools() {
		u.pools = append(u.pools, &holdings{pool: p, held: make([][]Partition, len(p.members))})
	}
	kept := u.keep(g.Members)
	for _, h := range u.pools {
		u.fill(h, kept)
	}
	for pass, moved := 0, true; moved && pass < passesMax; pass++ {
		moved = false
		for _, h := range u.pools {
			moved = u.balance(h) || moved
		}
	}
	result := make([][]Partition, len(g.Members))
	for _, h := range u.pools {
		for seat, member := range h.members {
			result[member] = append(result[member], h.held[seat]...)
		}
	}
	return sortEach(result)
}

// uniform is the state of one run of Uniform.
type uniform struct {
	pools []*holdings
	// load counts the partitions of each member, in all pools.
	load []int
}

// holdings is the assignment of one pool. A seat is an index into its members.
type holdings struct {
	*pool
	// held has the partitions of each seat. Those that the member had before come first, and so are the last to move.
	held [][]Partition
}

func (u *uniform) give(h *holdings, seat int, p Partition) {
	h.held[seat] = append(h.held[seat], p)
	u.load[h.members[seat]]++
}

// keep gives the members those of their previous partitions that they may still have. It returns which partitions of
// each topic have an owner.
func (u *uniform) keep(members []Member) map[[16]byte][]bool {
	kept, poolOf := map[[16]byte][]bool{}, map[[16]byte]*holdings{}
	for _, h := range u.pools {
		for _, t := range h.topics {
			kept[t.ID], poolOf[t.ID] = make([]bool, t.Partitions), h
		}
	}
	for i, m := range members {
		for _, p := range m.Previous {
			taken := kept[p.Topic]
			if p.Number < 0 || int(p.Number) >= len(taken) || taken[p.Number] {
				continue
			}
			h := poolOf[p.Topic]
			if seat, subscribes := slices.BinarySearch(h.members, i); subscribes {
				taken[p.Number] = true
				u.give(h, seat, p)
			}
		}
	}
	return kept
}

// fill gives each partition without an owner to the subscriber with the fewest partitions.
func (u *uniform) fill(h *holdings, kept map[[16]byte][]bool) {
	lightest := u.rank(h, 1)
	for _, t := range h.topics {
		for number, taken := range kept[t.ID] {
			if !taken {
				u.give(h, lightest[0].seat, Partition{t.ID, int32(number)})
				lightest.raiseFirst()
			}
		}
	}
}

// balance moves partitions from the members with the most to those with the fewest. It reports whether it moved any.
//
// A move updates each member in only one of the two rankings. That is enough: the two ends only come closer, so a
// member that has given never receives in the same call, and the reverse.
func (u *uniform) balance(h *holdings) (moved bool) {
	lightest, heaviest := u.rank(h, 1), u.rank(h, -1)
	for len(heaviest) > 0 && -heaviest[0].key >= lightest[0].key+2 {
		from := heaviest[0].seat
		last := len(h.held[from]) - 1
		if last < 0 { // its partitions are in other pools
			heap.Pop(&heaviest)
			continue
		}
		u.give(h, lightest[0].seat, h.held[from][last])
		h.held[from] = h.held[from][:last]
		u.load[h.members[from]]--
		lightest.raiseFirst()
		heaviest.raiseFirst()
		moved = true
	}
	return moved
}

// rank orders the seats of a pool by sign x load.
func (u *uniform) rank(h *holdings, sign int) ranking {
	r := make(ranking, len(h.members))
	for seat, member := range h.members {
		r[seat] = ranked{key: sign * u.load[member], seat: seat}
	}
	heap.Init(&r)
	return r
}

type ranked struct{ key, seat int }

// ranking is a heap with the lowest key first.
type ranking []ranked

func (r *ranking) raiseFirst() {
	(*r)[0].key++
	heap.Fix(r, 0)
}

// Len implements heap.Interface.
func (r *ranking) Len() int { return len(*r) }

// Less implements heap.Interface.
func (r *ranking) Less(i, j int) bool {
	a, b := (*r)[i], (*r)[j]
	return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.seat, b.seat)) < 0
}

// Swap implements heap.Interface.
func (r *ranking) Swap(i, j int) { (*r)[i], (*r)[j] = (*r)[j], (*r)[i] }

// Push implements heap.Interface.
func (r *ranking) Push(x any) { *r = append(*r, x.(ranked)) }

// Pop implements heap.Interface.
func (r *ranking) Pop() any {
	last := (*r)[len(*r)-1]
	*r = (*r)[:len(*r)-1]
	return last
}
