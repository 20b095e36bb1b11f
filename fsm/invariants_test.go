package fsm

import (
	"testing"

	"github.com/skiffmq/skiff/internal/invariants"
)

func TestAssertionsFireOnAWrongResult(t *testing.T) {
	for invariant, corrupt := range map[int]func(*Result){
		2:  func(r *Result) { r.Image.nextOffset++ },
		3:  func(r *Result) { r.Outcome = Dropped },
		6:  func(r *Result) { r.Image.controllerEpoch-- },
		9:  func(r *Result) { r.Delta.Topics[0].Partitions[0].New.LeaderEpoch-- },
		10: func(r *Result) { r.Delta.Topics[0].Name = "b" },
		19: func(r *Result) { r.Image.controllerEpoch++ },
	} {
		w := newWorld(t)
		w.claim(101, 2)
		w.addBroker(1)
		w.addBroker(2)
		w.addTopic("a", uuid(10), []int32{1, 2})
		e := w.entry(changeLeader(uuid(10), 0, []int32{1, 2}, 2))
		res := Apply(w.img, e)
		assertResult(w.img, e, res)
		corrupt(&res)
		invariants.Expect(t, invariant, func() { assertResult(w.img, e, res) })
	}
}

func TestAssertionsFireOnABrokenImage(t *testing.T) {
	for _, c := range brokenImages {
		img := *soundImage(t)
		c.breakIt(&img)
		invariants.Expect(t, c.invariant, func() { assertImage(&img) })
	}
	img := *soundImage(t)
	img.nextProducerID++
	invariants.Expect(t, 5, func() { assertSnapshotRoundTrip(&img) })
}

func TestApplyFindsAWrongIndexOnlyWithTheBuildTag(t *testing.T) {
	w := newWorld(t)
	w.claim(101, 2)
	w.img.index.numLeaderless++
	if v := invariants.Catch(func() { w.addBroker(1) }); (v != nil) != invariants.Enabled {
		t.Errorf("violation = %v with invariants.Enabled = %t", v, invariants.Enabled)
	}
}
