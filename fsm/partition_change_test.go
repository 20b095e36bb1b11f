package fsm

import (
	"fmt"
	"testing"
)

// Below level 3 the epoch must stay 0, because older nodes in the cluster do not derive it.
func TestTheEpochOfAnUncleanElectionOutlastsLaterElections(t *testing.T) {
	for level, want := range map[int32]int32{Level2: 0, Level3: 2} {
		w := newWorld(t)
		w.claim(101, 1)
		w.fold(parseRecord(t, fmt.Sprintf("feature name=skiff.version level=%d", level)))
		w.addBroker(1)
		w.addBroker(2)
		w.addTopic("t", uuid(10), []int32{1, 2})
		for _, change := range []string{"isr=1 leader=1", "isr=2 leader=2 recovering=true", "leader=2", "isr=2,1 recovering=false", "leader=1"} {
			w.fold(parseRecord(t, "change topic=10 "+change))
			mustBeSound(t, w.img)
		}
		if p, _ := w.img.Partition(PartitionID{Topic: uuid(10)}); p.UncleanEpoch != want || p.LeaderEpoch != 4 {
			t.Errorf("level %d: unclean epoch %d in leader epoch %d, want %d in 4", level, p.UncleanEpoch, p.LeaderEpoch, want)
		}
	}
}
