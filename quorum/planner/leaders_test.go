package planner_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/skiffmq/skiff/quorum/planner"
)

// leadersOf counts the preferred leaders of some topics on each broker.
func (f *planFixture) leadersOf(names ...string) []int {
	counts := make([]int, len(f.capacity))
	for _, name := range names {
		topic, _ := f.img.TopicByName(name)
		for _, p := range topic.Partitions() {
			counts[p.Replicas[0]-1]++
		}
	}
	return counts
}

func TestLeadersOfEachTopicAreEvenAfterTheBrokersChange(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before  int
		options planner.PlanOptions
		want    []int
	}{
		"added":        {3, planner.PlanOptions{}, []int{3, 3, 3, 3}},
		"removed":      {4, planner.PlanOptions{Exclude: []int32{1}}, []int{0, 4, 4, 4}},
		"only removed": {4, planner.PlanOptions{Exclude: []int32{1}, ForcedOnly: true}, []int{0, 4, 4, 4}},
		"dead":         {4, planner.PlanOptions{Dead: []int32{1}}, []int{0, 4, 4, 4}},
		"replaced":     {3, planner.PlanOptions{Dead: []int32{1}}, []int{0, 4, 4, 4}},
	} {
		f, topics := newPlanFixture(t, "...."), []string{"a", "b", "c", "d"}
		f.topic("offsets", 50, striped(0, c.before, 3))
		for _, topic := range topics {
			f.topic(topic, 12, striped(planGiB, c.before, 3))
		}
		for _, m := range f.balance(c.options).Moves {
			if c.options.ForcedOnly && m.Code != planner.MoveBrokerRemoved {
				t.Errorf("%s: the removal does not need %+v", name, m)
			}
		}
		for _, topic := range topics {
			if got := f.leadersOf(topic); !slices.Equal(got, c.want) {
				t.Errorf("%s: %s has %v leaders, want %v", name, topic, got, c.want)
			}
		}
	}
}

func TestRemaindersOfTopicsEvenOutTheSumOfLeaders(t *testing.T) {
	t.Parallel()
	for _, partitions := range []int{1, 2, 4, 10} {
		f := newPlanFixture(t, "...")
		var topics []string
		for i := range 3 {
			topics = append(topics, fmt.Sprint("t", i))
			f.topic(topics[i], partitions, striped(0, 3, 3))
		}
		if moves := f.balance(planner.PlanOptions{}).Moves; len(moves) != 2 {
			t.Errorf("%d partitions: want 2 moves, got %+v", partitions, moves)
		}
		for _, some := range [][]string{topics, topics[:1], topics[1:2], topics[2:]} {
			if got := f.leadersOf(some...); !level(got) {
				t.Errorf("%d partitions: %v have %v leaders", partitions, some, got)
			}
		}
	}
}
