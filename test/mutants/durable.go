package main

// durable tests the rules that keep a record of a durable topic from being acknowledged before it is on disk.
var durable = Suite{
	Name: "durable", Package: "./brokerd/replica",
	Edits: []Edit{
		unless("brokerd/replica/follower.go", "if %s {", "f.Offset > p.countedEnd()", "follower"),
		before("brokerd/replica/watermark.go", "high := min(l.end, l.counted)", "leader", "l.counted = l.end"),
		unless("brokerd/replica/flush.go", "case %s:", "p.countedEnd() < min(w.end, p.log.EndOffset())", "acks=1"),
	},
	Mutants: []Mutant{
		{Name: "a follower fetches before its flush", Switches: []string{"follower"}, Test: "TestADurableFollowerFetchesOnlyAtItsFlushedOffset"},
		{Name: "a high watermark above the leader's flushed offset", Switches: []string{"leader"}, Test: "TestADurableLeaderCountsWhatIsFlushed"},
		{Name: "acks=1 before the leader's flush", Switches: []string{"acks=1"}, Test: "TestADurableLeaderCountsWhatIsFlushed"},
	},
}
