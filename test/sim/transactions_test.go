package main

import (
	"slices"
	"testing"
	"time"
)

// TestTransactionsAndGroupsHold checks I25 to I31 with the first seeds.
func TestTransactionsAndGroupsHold(t *testing.T) {
	t.Parallel()
	var total Stats
	for seed := range *seedsFlag {
		s := New(DefaultOptions(seed + 1).withTransactions())
		if v := s.Run(); v != nil {
			report(t, s, v)
		}
		total.commits += s.stats.commits
		total.interrupted += s.stats.interrupted
		total.fetched += s.stats.fetched
		total.assignments += s.stats.assignments
	}
	if total.commits < 100 || total.interrupted < 5 || total.fetched < 100 || total.assignments < 20 {
		t.Errorf("the runs exercised too little: %+v", total)
	}
}

func TestARunWithTransactionsIsAFunctionOfItsSeed(t *testing.T) {
	t.Parallel()
	o := DefaultOptions(1).withTransactions()
	o.Duration = 20 * time.Second
	once, again := New(o), New(o)
	once.Run()
	again.Run()
	if a, b := once.Summary(), again.Summary(); a != b {
		t.Fatalf("\n%s\n%s", a, b)
	}
}

// Each check of I25 to I31 must find a deliberate bug.
func TestThePlantedFaultsOfCoordinatorsAreFound(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: searches many seeds to test the simulator itself")
	}
	t.Parallel()
	for plant, invariants := range map[Plant][]int{
		ForgetAborts: {25}, ReadUndecided: {25}, MarkEarly: {26},
		SkipVerification: {27}, OneConnection: {28}, RepeatMarkers: {28},
		BypassGroups: {29}, RevokeEarly: {30}, NeverRevoke: {31},
	} {
		t.Run(string(plant), func(t *testing.T) {
			for seed := uint64(1); seed <= 60; seed++ {
				o := DefaultOptions(seed).withTransactions()
				o.Plant = plant
				if v := New(o).Run(); v != nil {
					if t.Logf("found at seed %d: %s", seed, v); !slices.Contains(invariants, v.Invariant) {
						t.Errorf("want a violation of one of the invariants %v", invariants)
					}
					return
				}
			}
			t.Fatal("not found in 60 seeds")
		})
	}
}
