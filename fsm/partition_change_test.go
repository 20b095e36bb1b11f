package fsm

import "testing"

func TestTheEpochOfAnUncleanElectionOutlastsLaterElections(t *testing.T) {
	w := newWorld(t)
	w.claim(101, 1)
	w.addBroker(1)
	w.addBroker(2)
	w.addTopic("t", uuid(10), []int32{1, 2})
	for _, change := range []string{
		"isr=1 leader=1", "isr=2 leader=2 recovering=true", "leader=2", "isr=2,1 recovering=false", "leader=1",
	} {
		w.fold(parseRecord(t, "change topic=10 "+change))
		mustBeSound(t, w.img)
	}
	if p, _ := w.img.Partition(PartitionID{Topic: uuid(10)}); p.UncleanEpoch != 2 || p.LeaderEpoch != 4 {
		t.Errorf("unclean epoch %d in leader epoch %d, want 2 in 4", p.UncleanEpoch, p.LeaderEpoch)
	}
}
