package assignor

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// randomGroup draws a group. Its previous assignments have gaps, duplicates and partitions that do not exist.
func randomGroup(t *rapid.T, subscriptions int) Group {
	var topics []Topic
	for i := range rapid.IntRange(1, 5).Draw(t, "topics") {
		topics = append(topics, Topic{[16]byte{byte(9 - i)}, rapid.Int32Range(1, 12).Draw(t, "partitions")})
	}
	var g Group
	for range subscriptions {
		g.Subscriptions = append(g.Subscriptions,
			rapid.SliceOfNDistinct(rapid.SampledFrom(topics), 0, len(topics), rapid.ID).Draw(t, "subscription"))
	}
	partition := rapid.Custom(func(t *rapid.T) Partition {
		return Partition{[16]byte{rapid.ByteRange(4, 9).Draw(t, "topic")}, rapid.Int32Range(-1, 12).Draw(t, "number")}
	})
	for range rapid.IntRange(1, 9).Draw(t, "members") {
		previous := rapid.SliceOfNDistinct(partition, 0, 20, rapid.ID).Draw(t, "previous")
		slices.SortFunc(previous, Compare)
		g.Members = append(g.Members, Member{rapid.IntRange(0, subscriptions-1).Draw(t, "subscribes to"), previous})
	}
	return g
}

func (g Group) subscribes(member int, topic [16]byte) bool {
	return slices.ContainsFunc(g.Subscriptions[g.Members[member].Subscription], func(t Topic) bool { return t.ID == topic })
}

// after returns the group with the result as its previous assignment.
func (g Group) after(result [][]Partition) Group {
	g.Members = slices.Clone(g.Members)
	for i := range g.Members {
		g.Members[i].Previous = result[i]
	}
	return g
}

// checkComplete checks what every assignor promises.
func checkComplete(g Group, result [][]Partition) error {
	open := map[Partition]bool{}
	for _, m := range g.Members {
		for _, t := range g.Subscriptions[m.Subscription] {
			for number := range t.Partitions {
				open[Partition{t.ID, number}] = true
			}
		}
	}
	for i, partitions := range result {
		if !slices.IsSortedFunc(partitions, Compare) {
			return fmt.Errorf("member %d has the unsorted partitions %v", i, partitions)
		}
		for _, p := range partitions {
			if !open[p] || !g.subscribes(i, p.Topic) {
				return fmt.Errorf("member %d has %v, which is taken, unknown or not subscribed", i, p)
			}
			delete(open, p)
		}
	}
	if len(open) > 0 {
		return fmt.Errorf("no member has %v", open)
	}
	return nil
}

func TestCheckCompleteFindsFaults(t *testing.T) {
	a, b := Partition{Number: 0}, Partition{Number: 1}
	g := Group{Subscriptions: [][]Topic{{{Partitions: 2}}, nil}, Members: []Member{{}, {}, {Subscription: 1}}}
	for _, result := range [][][]Partition{{{a}, nil, nil}, {{a, b}, {b}, nil}, {{a}, nil, {b}}, {{b, a}, nil, nil}} {
		if checkComplete(g, result) == nil {
			t.Errorf("%v passes", result)
		}
	}
}

func TestUniformIsBalancedAndStable(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := randomGroup(t, rapid.IntRange(1, 4).Draw(t, "subscriptions"))
		result := Uniform(g)
		if err := checkComplete(g, result); err != nil {
			t.Fatal(err)
		}
		for from, partitions := range result {
			for _, p := range partitions {
				for to := range result {
					if g.subscribes(to, p.Topic) && len(partitions) >= len(result[to])+2 {
						t.Fatalf("%v could move from member %d to %d in %v", p, from, to, result)
					}
				}
			}
		}
		if again := Uniform(g.after(result)); !slices.EqualFunc(again, result, slices.Equal) {
			t.Fatalf("%v became %v although nothing changed", result, again)
		}
	})
}

// With equal subscriptions, the least is known: every member keeps up to its share, and the members with the most keep
// the extra partitions.
func TestUniformMovesTheFewestPartitions(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := randomGroup(t, 1)
		var all []Partition
		for _, topic := range g.Subscriptions[0] {
			for number := range topic.Partitions {
				all = append(all, Partition{topic.ID, number})
			}
		}
		previous := make([][]Partition, len(g.Members)+1) // the last one has left
		for _, p := range slices.SortedFunc(slices.Values(all), Compare) {
			owner := rapid.IntRange(0, len(g.Members)).Draw(t, "owner")
			previous[owner] = append(previous[owner], p)
		}
		g = g.after(previous)
		share, extra := len(all)/len(g.Members), len(all)%len(g.Members)
		least, moved := 0, 0
		for i, partitions := range Uniform(g) {
			had := len(previous[i])
			if had > share && extra > 0 {
				had, extra = had-1, extra-1
			}
			least += max(0, had-share)
			for _, p := range previous[i] {
				if !slices.Contains(partitions, p) {
					moved++
				}
			}
		}
		if moved != least {
			t.Fatalf("%d partitions moved, and %d would do", moved, least)
		}
	})
}

func TestRangeGivesEqualTopicsTheSameNumbers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := randomGroup(t, rapid.IntRange(1, 3).Draw(t, "subscriptions"))
		result := Range(g)
		if err := checkComplete(g, result); err != nil {
			t.Fatal(err)
		}
		// The ranges follow from the partition count and the subscribers alone.
		for _, topic := range slices.Concat(g.Subscriptions...) {
			var numbers []int32
			var sizes []int
			for i, partitions := range result {
				before := len(numbers)
				for _, p := range partitions {
					if p.Topic == topic.ID {
						numbers = append(numbers, p.Number)
					}
				}
				if g.subscribes(i, topic.ID) {
					sizes = append(sizes, before-len(numbers))
				}
			}
			if !slices.IsSorted(numbers) || !slices.IsSorted(sizes) || len(sizes) > 0 && sizes[len(sizes)-1]-sizes[0] > 1 {
				t.Fatalf("topic %v is split as %v", topic, result)
			}
		}
	})
}

// BenchmarkUniformJoin adds one member. The time must grow with members + partitions, and not with their product.
func BenchmarkUniformJoin(b *testing.B) {
	for _, size := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			g := Group{Subscriptions: make([][]Topic, 1), Members: make([]Member, size)}
			for i := range size {
				g.Subscriptions[0] = append(g.Subscriptions[0], Topic{[16]byte{byte(i), byte(i >> 8)}, 10})
			}
			g = g.after(Uniform(g))
			g.Members = append(g.Members, Member{})
			for b.Loop() {
				Uniform(g)
			}
		})
	}
}
