package operations

import (
	"math/bits"
	"slices"
	"strings"
	"testing"
)

const (
	// interleavings is the number of ways to place three quorum nodes among six nodes.
	interleavings = 20
	// distinctOrders also counts whether the active controller is the first, second or last quorum node.
	distinctOrders = 3 * interleavings
)

// upgradeOrder lists the roles in the order of their upgrade: 'b' is a broker, 'f' a follower in the quorum, and 'a'
// the active controller. Nodes with the same role are interchangeable, so "bfbabf" stands for 12 of the 720 orders.
type upgradeOrder string

// orderOf returns the order of a seed. 20 and 3 have no common factor, so any 20 consecutive seeds give every
// interleaving, and any 60 give every order.
func orderOf(seed uint64) upgradeOrder {
	var masks []uint
	for mask := range uint(1 << 6) {
		if bits.OnesCount(mask) == 3 {
			masks = append(masks, mask)
		}
	}
	order, quorum := []byte("bbbbbb"), []string{"aff", "faf", "ffa"}[seed%3]
	for i := range order {
		if masks[seed%interleavings]&(1<<i) != 0 {
			order[i], quorum = quorum[0], quorum[1:]
		}
	}
	return upgradeOrder(order)
}

// arrange puts the named nodes into the order. Nodes with the same role keep their relative positions.
func (o upgradeOrder) arrange(names []string, active string) (arranged []string) {
	byRole := map[rune][]string{}
	for _, name := range names {
		role := 'f'
		if name == active {
			role = 'a'
		} else if strings.HasPrefix(name, "b") {
			role = 'b'
		}
		byRole[role] = append(byRole[role], name)
	}
	for _, role := range o {
		arranged, byRole[role] = append(arranged, byRole[role][0]), byRole[role][1:]
	}
	return arranged
}

func permutations(names []string) (all [][]string) {
	if len(names) == 0 {
		return [][]string{nil}
	}
	for i, last := range names {
		for _, rest := range permutations(slices.Concat(names[:i], names[i+1:])) {
			all = append(all, append(rest, last))
		}
	}
	return all
}

// coveredOrders counts the sequences of six nodes that the seeds can give, if one of the named nodes is active.
func coveredOrders(first, seeds uint64, active ...string) int {
	covered, shuffles := map[string]bool{}, permutations([]string{"c1", "c2", "c3", "b1", "b2", "b3"})
	for seed := first; seed < first+seeds; seed++ {
		order := orderOf(seed)
		for _, names := range shuffles {
			for _, name := range active {
				covered[strings.Join(order.arrange(names, name), " ")] = true
			}
		}
	}
	return len(covered)
}

func TestSeedsCoverEveryUpgradeOrder(t *testing.T) {
	for _, c := range []struct {
		name      string
		got, want int
	}{
		{"any node is active", coveredOrders(47, interleavings, "c1", "c2", "c3"), 720},
		{"c1 is active", coveredOrders(1, distinctOrders, "c1"), 720},
		{"one interleaving is missing", coveredOrders(47, interleavings-1, "c1", "c2", "c3"), 720 - 36},
		{"one order is missing", coveredOrders(1, distinctOrders-1, "c1"), 720 - 12},
	} {
		if c.got != c.want {
			t.Errorf("%s: %d orders are covered, want %d", c.name, c.got, c.want)
		}
	}
}
