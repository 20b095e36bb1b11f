package planner_test

import (
	"math/rand/v2"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/planner"
)

func TestSmallDiskIsRelievedAndNotFilledAgain(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "...")
	f.topic("foo", 60, striped(planGiB, 3, 1))
	f.capacity[1] = 25 * planGiB
	f.wantNoMoves(f.plan(planner.PlanOptions{})) // exactly 80 %
	f.other[1] = planGiB
	p := f.balance(planner.PlanOptions{})
	b := p.Brokers[0]
	if b.Before.Percent != 84 || b.After.Percent != 72 || p.Bytes() != 3*planGiB || len(p.Problems) > 0 {
		t.Fatalf("%+v", p)
	}
}

func TestSettledReplicasLeaveAFullDiskOnlyForOneWithRoom(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, "..")
	f.topic("foo", 40, striped(planGiB, 2, 1))
	o := planner.PlanOptions{Settled: map[fsm.PartitionID]bool{}}
	for id := range f.sizes {
		o.Settled[id] = true
	}
	f.capacity[1], f.other[1] = 25*planGiB, planGiB
	f.capacity[2] = 27 * planGiB // one more replica would fill it to 78 %
	f.wantNoMoves(f.plan(o))
	f.capacity[2] = 100 * planGiB
	f.wantNoMoves(f.plan(planner.PlanOptions{ManualTopics: []string{"foo"}}))
	if p := f.plan(o); len(p.Moves) != 3 || p.Moves[0].Code != planner.MoveDiskFull || p.Brokers[0].After.Percent != 72 {
		t.Errorf("%+v", p)
	}
}

// Other files fill 85 % of the one disk of a laptop.
func TestSharedDiskIsNotRelievedButAllowsMovesThatFit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		fileSystem     string
		size           int64
		moves, waiting int
	}{{"laptop", 10 << 20, 3, 0}, {"", 10 << 20, 3, 0}, {"laptop", planGiB, 1, 2}} {
		f := newPlanFixture(t, "....")
		f.topic("foo", 12, striped(c.size, 3, 1))
		u := f.usage()
		for id := range u.Directories {
			u.Directories[id] = []planner.DirectoryUsage{{Capacity: 100 * planGiB, Free: 15*planGiB - 12*c.size, FileSystem: c.fileSystem}}
		}
		p := f.planWith(u, planner.PlanOptions{})
		if len(p.Moves) != c.moves || p.Waiting != c.waiting ||
			p.Moves[0].Code != planner.MoveTopicSpread || len(p.Problems) != 4 {
			t.Errorf("%+v: %+v", c, p)
		}
	}
}

func TestOnlyTheFullDirectoryOfABrokerIsRelieved(t *testing.T) {
	t.Parallel()
	f := newPlanFixture(t, ".")
	full, roomy := fsm.UUID{0xd1}, fsm.UUID{0xd2}
	f.up(2, full.Bytes(), roomy.Bytes())
	f.singles(2, 2, 9*planGiB)
	f.singles(1, 4, 9*planGiB)
	for name, dir := range map[string]fsm.UUID{"single0": roomy, "single1": full} {
		f.set(f.key(name, 0),
			&metadatav1.PartitionChange{Directories: &metadatav1.DirectoryIDs{Uuids: [][]byte{dir.Bytes()}}})
	}
	u := f.usage()
	u.Directories[2] = []planner.DirectoryUsage{
		{ID: full, Capacity: 10 * planGiB, Free: planGiB}, {ID: roomy, Capacity: 100 * planGiB, Free: 91 * planGiB},
	}
	// Broker 2 gets nothing back, because it might choose the small directory.
	if p := f.planWith(u, planner.PlanOptions{}); len(p.Moves) != 1 || p.Moves[0].Topic != "single1" || p.Waiting > 0 {
		t.Fatalf("%+v", p)
	}
}

// All moves may run at once, and then no replica has freed its room yet.
func TestCopiesFitBeforeAnyReplicaLeaves(t *testing.T) {
	t.Parallel()
	dice := rand.New(rand.NewPCG(5, 6))
	waiting := 0
	for run := range 100 {
		f := randomPlanFixture(t, dice)
		for _, b := range f.plan(planner.PlanOptions{}).Brokers {
			f.capacity[b.ID] = planGiB + b.Before.Bytes*100/(50+dice.Int64N(45))
		}
		u := f.usage()
		p := f.planWith(u, planner.PlanOptions{})
		waiting += p.Waiting
		for _, m := range p.Moves {
			for _, id := range m.Added() {
				dir := &u.Directories[id][0]
				dir.Free -= f.sizes[m.ID]
				limit := map[bool]int64{true: 90, false: 80}[m.Code == planner.MoveRack]
				if (dir.Capacity-dir.Free)*100 > dir.Capacity*limit {
					t.Fatalf("run %d: %+v leaves %d of %d bytes free on broker %d", run, m, dir.Free, dir.Capacity, id)
				}
			}
		}
	}
	if waiting == 0 {
		t.Error("no move had to wait, so the disks are too large for this test")
	}
}
