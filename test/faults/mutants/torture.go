package main

import "time"

// torture tests the checker of the torture tests with real processes. Their binary has no run-time invariants, so the
// checker must find the loss by itself.
var torture = Suite{
	Name: "torture", Package: "./test/faults/torture", Timeout: 10 * time.Minute,
	Edits: []Edit{unless("brokerd/replica/append.go", "case %s:", "p.leader.high <= a.LastOffset", "early ack")},
	Mutants: []Mutant{{
		Name: "acks=all is acknowledged before replication", Switches: []string{"early ack"},
		Test: "TestAStrandedLeaderLosesNothingAcknowledged", Fails: "I13: acknowledged records were lost",
	}},
}
