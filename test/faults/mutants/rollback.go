package main

// rollback tests the checks against quorum disks that were all rolled back, and against a recovery while the majority runs.
var rollback = Suite{
	Name: "rollback", Package: "./brokerd/brokerdtest",
	Edits: []Edit{
		unless("quorum/leadership.go", "if leading && %s {", "m.rollback.isColdStart()", "wait"),
		unless("quorum/rollback.go", "|| %s)", "len(reports) == 0", "fenced"),
		unless("quorum/rollback.go", "|| %s, nil", "ownTimeMs != timeMs", "time"),
		either("quorum/rollback.go", "|| %s {", "r.history == nil", "history"),
		unless("quorum/rpc/follow.go", "if %s &&", "f.unchecked != nil", "stream"),
		unless("quorum/bootstrap/search.go", "} else if %s {", "controllers[i] >= 0", "witness"),
		unless("quorum/successor.go", "if %s ||", "s.outlives(by)", "majority"),
	},
	Mutants: []Mutant{
		{Name: "a cold start without the brokers' positions", Switches: []string{"wait"}, Test: "TestRolledBackQuorumReusesNoOffset"},
		{Name: "a cold start that ignores fenced brokers", Switches: []string{"fenced"}, Test: "TestRolledBackQuorumReusesNoOffset"},
		{Name: "entries compared only by position", Switches: []string{"time"}, Test: "TestLateBrokerDetectsARollback"},
		{Name: "entries compared only in the feed", Switches: []string{"history"}, Test: "TestLateBrokerDetectsARollback"},
		{Name: "a stream to a diverged broker", Switches: []string{"stream"}, Test: "TestLateBrokerDetectsARollback"},
		{Name: "a recovery although a broker sees a controller", Switches: []string{"witness"}, Test: "TestWorkingMajoritySurvivesAWrongRecovery"},
		{Name: "a working majority that stops after a wrong recovery", Switches: []string{"majority"}, Test: "TestWorkingMajoritySurvivesAWrongRecovery"},
	},
}
