package main

import (
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// The replicas in a failed directory leave their ISRs and stop leading. The broker's other replicas keep their leader
// epochs. After a repair the directory returns with all its data.
func TestAFailedDirectoryTakesAlongWhatIsInIt(t *testing.T) {
	o := DefaultOptions(5)
	o.Brokers, o.FaultMean, o.Lossy, o.Directories, o.Moves, o.Configs, o.DataTopics = 3, 0, 0, 3, 0, 0, 3
	s := New(o)
	s.runFor(10 * time.Second)
	b := s.brokers[0]
	epochs, d := map[fsm.PartitionID]int32{}, b.dirs[0]
	for id, p := range s.check.parts {
		epochs[id] = p.leaderEpoch
	}
	if v := s.violation; v != nil || len(d.disks) == 0 {
		t.Fatalf("%v; %d replicas in the directory", v, len(d.disks))
	}
	b.failDir(d)
	s.runFor(2 * time.Second)
	if reg, _ := s.check.head.Broker(b.id); len(reg.Directories) != 2 || reg.Fenced {
		t.Fatalf("registered with %v, fenced %v", reg.Directories, reg.Fenced)
	}
	for id, p := range s.check.parts {
		was, known := epochs[id]
		switch in := d.disks[id] != nil; {
		case in && (p.leader == b.id || slices.Contains(p.isr, b.id) && len(p.replicas) > 1):
			t.Errorf("%s relies on a directory that failed: %s", s.check.name(id), p)
		case known && !in && p.leaderEpoch != was:
			t.Errorf("%s was touched: %s", s.check.name(id), p)
		}
	}
	s.heal()
	s.recover()
	if s.violation != nil {
		report(t, s, s.violation)
	}
}
