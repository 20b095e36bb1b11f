package main

import (
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// The elections after a restore are missing, because the simulator does not restore.
func TestRunsReachEveryKindOfElection(t *testing.T) {
	missing := []string{
		"the ISR", "the ELR", "the only replica", "an added replica",
		"session_expired", "broker_unfenced", "broker_drained", "leaders_balanced", "preferred_election_requested",
		completeLog, "unclean_recovery", "unclean_election_enabled", uncleanRequested,
	}
	for seed := uint64(1); len(missing) > 0; seed++ {
		if seed > 200 {
			t.Fatalf("no run had an election of the kinds %q", missing)
		}
		o := outages(seed, slices.Contains(missing, completeLog))
		o.Elections = 2 * time.Second
		if !o.Durable {
			o.Unclean, o.Configs = true, 100*time.Millisecond
		}
		s := New(o)
		if v := s.Run(); v != nil {
			report(t, s, v)
		}
		if level := s.check.head.Level(); level != fsm.NewestLevel {
			t.Fatalf("seed %d ran at level %d, but new clusters have %d", seed, level, fsm.NewestLevel)
		}
		t.Logf("seed %d: %v", seed, s.stats.elections)
		missing = slices.DeleteFunc(missing, func(kind string) bool { return s.stats.elections[kind] > 0 })
	}
}
