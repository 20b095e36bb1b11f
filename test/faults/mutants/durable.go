package main

// durable tests the rules that keep a record of a durable topic from being acknowledged before it is on disk.
var durable = Suite{
	Name: "durable", Package: "./brokerd/replica",
	Edits: []Edit{
		unless("brokerd/replica/follower.go", "if %s {", "f.Offset > p.countedEnd()", "follower"),
		before("brokerd/replica/watermark.go", "high := min(l.end, l.counted)", "leader", "l.counted = l.end"),
		unless("brokerd/replica/flush.go", "case %s:", "p.countedEnd() < min(w.end, p.log.EndOffset())", "acks=1"),
		unless("brokerd/replica/flush.go", "|| p.flushing.onlyReplica || %s", "p.flushing.complete", "marked"),
		unless("brokerd/replica/flush.go", "|| %s\n", "p.log.TransactionalEnd() > p.log.DurableOffset()", "transaction"),
		unless("brokerd/replica/complete.go", "case %s || s.onlyReplica", "!s.inSync", "isr"),
		either("brokerd/replica/complete.go", "return %s", "unfenced", "fenced"),
		withoutCall("brokerd/replica/damage.go", "log.SetComplete(false)", "short"),
	},
	Mutants: []Mutant{
		{Name: "a follower fetches before its flush", Switches: []string{"follower"}, Test: "TestADurableFollowerFetchesOnlyAtItsFlushedOffset"},
		{Name: "a high watermark above the leader's flushed offset", Switches: []string{"leader"}, Test: "TestADurableLeaderCountsWhatIsFlushed"},
		{Name: "acks=1 before the leader's flush", Switches: []string{"acks=1"}, Test: "TestADurableLeaderCountsWhatIsFlushed"},
		{Name: "a log with the complete mark that is not durable", Switches: []string{"marked"}, Test: "TestAPartitionStaysDurableUntilItsCompleteMarkIsGone"},
		{Name: "a transaction that counts before its flush", Switches: []string{"transaction"}, Test: "TestATransactionCountsOnlyOnTheDisksOfAllReplicas"},
		{Name: "a complete mark outside the ISR", Switches: []string{"isr"}, Test: "TestOnlyAnInSyncDurableReplicaGetsTheCompleteMark"},
		{Name: "a complete mark on a fenced broker", Switches: []string{"fenced"}, Test: "TestOnlyAnInSyncDurableReplicaGetsTheCompleteMark"},
		{Name: "a complete mark below the high watermark", Switches: []string{"short"}, Test: "TestALogBelowItsHighWatermarkLosesTheCompleteMark"},
	},
}
