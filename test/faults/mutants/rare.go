package main

import "slices"

// The simulator rarely reaches the checks of these suites, so a test of their own package must notice each mutant.
var (
	replicaRules = Suite{
		Name: "replica", Package: "./brokerd/replica", Edits: slices.Concat(leaderEdits, configEdits),
		Mutants: []Mutant{
			noticedBy("TestAnOldResponseToAProposalIsIgnored", "a stale response to an ISR proposal is applied"),
			noticedBy("TestOnlyCompactedTopicsAreCompacted", "a leader hears of new configs"),
		},
	}
	activeRules = Suite{
		Name: "active", Package: "./quorum/active", Edits: activeEdits,
		Mutants: []Mutant{
			noticedBy("TestHeldAnswersOfAClaimThatEnds", "a restored image does not end the claim"),
			noticedBy("TestRestoreAnswersOutcomeUnknown", "a restored image reports pending entries as failed"),
			noticedBy("TestARefusalSharesTheNextEntry", "a refusal waits for the entry in flight"),
		},
	}
	heartbeatRules = Suite{
		Name: "rpc", Package: "./quorum/rpc", Edits: activeEdits,
		Mutants: []Mutant{
			noticedBy("TestAGoodbyeIsDecidedAlthoughAHeartbeatIsPending", "a goodbye behind a heartbeat is lost"),
		},
	}
	controllerRules = Suite{
		Name: "controller", Package: "./quorum/controller", Edits: slices.Concat(moveEdits, configEdits, directoryEdits),
		Mutants: []Mutant{
			noticedBy("TestStories/reassign_cancelled_uncleanly", "a move is cancelled uncleanly where that is allowed"),
			noticedBy("TestARetryGetsTheFirstAnswer", "a retry is not decided again"),
			noticedBy("TestStories/elr_min_isr_changed", "changing min ISR clears the ELR"),
			noticedBy("TestStories/elr_unclean_shutdown", "a restart without a clean stop ends eligibility"),
			noticedBy("TestStories/directories_offline", "a replica in a failed directory may not join"),
		},
	}
)

// noticedBy returns the mutant of one switch.
func noticedBy(test, name string) Mutant {
	return Mutant{Name: name, Switches: []string{name}, Test: test}
}
