package main

import "testing"

// outages returns options with many power failures, DeleteRecords and reassignments.
func outages(seed uint64, durable bool) Options {
	o := DefaultOptions(seed).withOutages()
	o.Durable, o.Configs, o.Directories = durable, 0, 1
	o.Moves, o.Deletes = o.FaultMean, 5*o.FaultMean
	return o
}

// runUntil runs seeds until their statistics satisfy enough. No run may break an invariant.
func runUntil(t *testing.T, durable bool, enough func(Stats) bool) (total Stats) {
	t.Helper()
	for seed := uint64(1); !enough(total); seed++ {
		if seed > 300 {
			t.Fatalf("the runs exercised too little: %+v", total)
		}
		s := New(outages(seed, durable))
		if v := s.Run(); v != nil {
			report(t, s, v)
		}
		total.recoveries += s.stats.recoveries
		total.deletions += s.stats.deletions
		total.wiped += s.stats.wiped
		total.givenUp += s.stats.givenUp
		total.strayed += s.stats.strayed
	}
	return total
}

// I24: the runs continue until one has hit a documented exception, so that stray/ is checked too.
func TestTheLastCopyOfARecordIsNeverRemoved(t *testing.T) {
	runUntil(t, false, func(s Stats) bool { return s.strayed > 0 && s.recoveries > 0 && s.deletions > 0 && s.wiped > 0 })
}

func TestDurableTopicsLoseNothingInAnyPowerFailure(t *testing.T) {
	total := runUntil(t, true, func(s Stats) bool { return s.recoveries >= 20 && s.deletions > 0 && s.wiped > 0 })
	if total.givenUp > 0 {
		t.Errorf("%d acknowledged records were given up", total.givenUp)
	}
}

func TestTheCheckerFindsALostCopy(t *testing.T) {
	// Each search starts at a seed that has found the fault.
	for plant, first := range map[Plant]uint64{IgnoreLongerLogs: 2, DropTails: 35, SkipFlush: 1} {
		t.Run(string(plant), func(t *testing.T) {
			for seed := range uint64(300) {
				o := outages(first+seed, plant == SkipFlush)
				o.Plant = plant
				if v := New(o).Run(); v != nil {
					if t.Logf("seed %d: %s", o.Seed, v); v.Invariant != 24 {
						t.Error("want a violation of I24")
					}
					return
				}
			}
			t.Fatal("the planted fault was not found")
		})
	}
}
