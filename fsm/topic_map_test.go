package fsm

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// checkTree verifies the invariants of the nodes below n, whose ids lie in [from, to), and returns their depth.
func (n *topicNode[V]) checkTree(t *rapid.T, from, to *UUID) int {
	if len(n.entries) > topicMapWidth || len(n.children) > topicMapWidth || len(n.entries)+len(n.children) == 0 {
		t.Fatalf("a node has %d entries and %d children", len(n.entries), len(n.children))
	}
	for i := range n.entries {
		id := n.entries[i].id
		if (from != nil && id.before(*from)) || (to != nil && !id.before(*to)) || (i > 0 && !n.entries[i-1].id.before(id)) {
			t.Fatalf("%s is out of order", id)
		}
	}
	depth := 0
	for i := range n.children {
		low, high := from, to
		if i > 0 {
			low = &n.children[i].from
		}
		if i+1 < len(n.children) {
			high = &n.children[i+1].from
		}
		if d := n.children[i].node.checkTree(t, low, high) + 1; i > 0 && d != depth {
			t.Fatalf("leaves are %d and %d deep", d, depth)
		} else {
			depth = d
		}
	}
	return depth
}

func checkTopicMap(t *rapid.T, m topicMap[int], want map[UUID]int) {
	if m.root != nil {
		m.root.checkTree(t, nil, nil)
	}
	ids := slices.SortedFunc(maps.Keys(want), byUUID)
	i := 0
	for id, v := range m.all() {
		if i >= len(ids) || id != ids[i] || v != want[id] {
			t.Fatalf("entry %d is %s: %d", i, id, v)
		}
		i++
	}
	if i != len(want) || m.len() != len(want) {
		t.Fatalf("%d entries, length %d, want %d", i, m.len(), len(want))
	}
	for _, id := range ids {
		if v, ok := m.get(id); !ok || v != want[id] {
			t.Fatalf("%s: %d %t, want %d", id, v, ok, want[id])
		}
	}
}

// TestTopicMapIsAMap compares topicMap with a Go map, and checks that old versions never change.
func TestTopicMapIsAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type version struct {
			tree topicMap[int]
			want map[UUID]int
		}
		now := version{want: map[UUID]int{}}
		kept := []version{{want: map[UUID]int{}}}
		e := &edition{}
		spreads := rapid.Bool().Draw(t, "spread")
		size := rapid.SampledFrom([]int{3, 70, 3000}).Draw(t, "size")
		key := func(n int) UUID {
			if spreads {
				return spread(n)
			}
			return uuid(n)
		}
		for step := range rapid.IntRange(1, 30).Draw(t, "steps") {
			begin, n := rapid.IntRange(0, size).Draw(t, "begin"), rapid.IntRange(0, 200).Draw(t, "n")
			remove := rapid.Bool().Draw(t, "remove")
			for i := begin; i < begin+n; i++ {
				if remove {
					now.tree.remove(e, key(i))
					delete(now.want, key(i))
				} else {
					now.tree.set(e, key(i), step)
					now.want[key(i)] = step
				}
			}
			if _, ok := now.tree.get(key(-1)); ok {
				t.Fatal("an id is there that was never set")
			}
			if rapid.Bool().Draw(t, "keep") {
				kept = append(kept, version{now.tree, maps.Clone(now.want)})
				e = &edition{}
			}
		}
		for _, v := range append(kept, now) {
			checkTopicMap(t, v.tree, v.want)
		}
	})
}

// TestTopicMapEndsEmpty removes all entries in a different order than they were added.
func TestTopicMapEndsEmpty(t *testing.T) {
	var m topicMap[int]
	for i := range 2000 {
		m.set(&edition{}, spread(i), i)
	}
	for i := range 2000 {
		m.remove(&edition{}, spread(1999-i))
	}
	if m.root != nil || m.len() != 0 {
		t.Fatalf("%d entries are left", m.len())
	}
}

// TestTopicMapStopsWhenAsked leaves the loop over a map early.
func TestTopicMapStopsWhenAsked(t *testing.T) {
	var m topicMap[int]
	for i := range 200 {
		m.set(&edition{}, spread(i), i)
	}
	n := 0
	for range m.all() {
		if n++; n == 50 {
			break
		}
	}
	if n != 50 {
		t.Fatal(n)
	}
}

func BenchmarkTopicMap(b *testing.B) {
	const size = 100_000
	var m topicMap[*Topic]
	ids := make([]UUID, size)
	for i := range ids {
		ids[i] = spread(i)
		m.set(&edition{}, ids[i], nil)
	}
	b.Run("get", func(b *testing.B) {
		for i := range b.N {
			m.get(ids[i%size])
		}
	})
	b.Run("set", func(b *testing.B) {
		b.ReportAllocs()
		for i := range b.N {
			c := m
			c.set(&edition{}, ids[i%size], nil)
		}
	})
	b.Run("set in one edition", func(b *testing.B) {
		b.ReportAllocs()
		c, e := m, &edition{}
		for i := range b.N {
			c.set(e, ids[i%size], nil)
		}
	})
}
