package planner_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/planner"
)

func TestNextPlanContinuesThePreviousOne(t *testing.T) {
	t.Parallel()
	dice := rand.New(rand.NewPCG(7, 8))
	for run := range 20 {
		f := randomPlanFixture(t, dice)
		first := f.plan(planner.PlanOptions{})
		o, begun := planner.PlanOptions{
			Previous: first, Settled: map[fsm.PartitionID]bool{},
		}, &planner.Proposal{Moves: first.Moves[:len(first.Moves)/3]}
		for _, m := range begun.Moves {
			f.begin(m)
			o.Settled[m.ID] = true
		}
		if rest := f.plan(o); begun.Bytes()+rest.Bytes() > first.Bytes() {
			t.Errorf("run %d: %d of %d bytes have begun, and the next plan copies %d",
				run, begun.Bytes(), first.Bytes(), rest.Bytes())
		}
	}
}

func TestPreviousPlanCannotBreakARule(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*planFixture, *planner.PlanOptions){
		"fenced":      func(f *planFixture, _ *planner.PlanOptions) { f.fence(3) },
		"full":        func(f *planFixture, _ *planner.PlanOptions) { f.capacity[3] = planGiB },
		"manual":      func(_ *planFixture, o *planner.PlanOptions) { o.ManualTopics = []string{"foo"} },
		"only forced": func(_ *planFixture, o *planner.PlanOptions) { o.ForcedOnly = true },
	} {
		f := newPlanFixture(t, "...")
		f.topic("foo", 6, striped(planGiB, 2, 1))
		o := planner.PlanOptions{Previous: f.plan(planner.PlanOptions{})}
		if change(f, &o); len(o.Previous.Moves) != 2 || f.plan(o).Brokers[2].After.Replicas > 0 {
			t.Errorf("%s: %+v after %+v", name, f.plan(o).Moves, o.Previous.Moves)
		}
	}
}

// Only broker 1 has too many replicas. Its partition 0 must stay, and partition 1 is already in the rack of broker 4.
func TestTopicTakesADetourAroundASettledReplica(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "abcbde")
	f.topic("foo", 3, func(i int) (int64, []int32) { return planGiB, [][]int32{{1, 5}, {1, 2}, {3, 6}}[i] })
	o := planner.PlanOptions{Settled: map[fsm.PartitionID]bool{f.key("foo", 0): true}}
	f.finish(f.plan(o).Moves...)
	if got := f.replicasOf("foo"); slices.Min(got) != 1 {
		t.Fatal(got)
	}
}

func TestBrokersThatCannotBeEvenMakeNoSmallMoves(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "..")
	f.topic("empty", 50, striped(0, 2, 2))
	f.singles(1, 1, 1000*planGiB)
	f.singles(2, 20, 40*planGiB)
	f.singles(1, 1, 10*planGiB)
	if p := f.plan(planner.PlanOptions{}); p.Bytes() > 0 {
		t.Fatalf("%+v", p.Moves)
	}
	f.singles(1, 1, 10*planGiB)
	if p := f.plan(planner.PlanOptions{}); p.Bytes() != 20*planGiB {
		t.Fatalf("%+v", p.Moves)
	}
}

func TestPartitionAvoidsABrokerThatItHasLeft(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "..")
	f.singles(1, 6, 10*planGiB)
	o := planner.PlanOptions{Vacated: map[fsm.PartitionID][]int32{}}
	for id := range f.sizes {
		o.Vacated[id] = []int32{2}
	}
	if moves := f.plan(o).Moves; len(moves) != 3 {
		t.Fatalf("an empty broker must be filled: %+v", moves)
	}
	f.singles(2, 1, 40*planGiB)
	if f.wantNoMoves(f.plan(o)); len(f.plan(planner.PlanOptions{}).Moves) != 1 {
		t.Fatal("the bytes need no move, so the test proves nothing")
	}
	if o.Dead = []int32{1}; len(f.plan(o).Moves) != 6 {
		t.Fatalf("the replicas of a dead broker must return: %+v", f.plan(o))
	}
}

// The topic has more replicas than a search compares.
func TestReplicaReturnsForItsTopicOnlyIfNoOtherCanGo(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "..")
	f.topic("foo", 1200, striped(0, 1, 1))
	f.topic("large", 2, striped(100*planGiB, 2, 1))
	for vacated, want := range map[int]int{600: 0, 1200: 600} {
		o, returns := planner.PlanOptions{Vacated: map[fsm.PartitionID][]int32{}}, 0
		for i := range vacated {
			o.Vacated[f.key("foo", i)] = []int32{2}
		}
		moves := f.plan(o).Moves
		for _, m := range moves {
			returns += len(o.Vacated[m.ID])
		}
		if len(moves) != 600 || returns != want {
			t.Errorf("%d have left broker 2: got %d moves and %d returns, want 600 and %d", vacated, len(moves), returns, want)
		}
	}
}
