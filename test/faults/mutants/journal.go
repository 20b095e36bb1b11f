package main

const journalStory = "TestJournalSurvivesACrashAtEveryWrite"

// journal tests the rules J1 to J6 of partlog.Journal, and that damage ends the completeness of a log.
var journal = Suite{
	Name: "journal", Package: "./brokerd/partlog",
	Edits: []Edit{
		withoutCall("brokerd/partlog/journal.go", "f.Sync()", "sync"),
		before("brokerd/partlog/journal_mark.go", "if m == nil || m.segment != active", "J1",
			"if m != nil && m.segment != nil && m.segment != active { m.segment, m.size = active, 0 }"),
		before("brokerd/partlog/truncate.go", "err = l.leaveJournal()", "J2 truncation", "l.mark.Store(nil); _ = l.flush()"),
		withoutCall("brokerd/partlog/compact_swap.go", "l.leaveJournal()", "J2 compaction"),
		withoutCall("brokerd/partlog/retain.go", "l.leaveJournal()", "J2 retention"),
		before("brokerd/partlog/journal_replay.go", "if l.skipped = isNotExist(err)", "J2 replay", "err = nil"),
		{File: "brokerd/partlog/journal_mark.go", Old: "committed(t logTail) {", New: `committed(t logTail) { if mutated("J2 late") { l.journaled.Store(t.next) }`},
		{File: "brokerd/partlog/journal_mark.go", Old: "err := l.flush()", New: `err := func() error { if mutated("J3") { return nil }; return l.flush() }()`},
		{File: "brokerd/partlog/journal_mark.go", Old: "fresh = true", New: `fresh = l.view.Load().active().fresh || !mutated("J4")`},
		withoutCall("brokerd/partlog/journal.go", "inParallel(logs, (*Log).flushCommitted)", "J5"),
		withoutCall("brokerd/partlog/journal_replay.go", "h.With(vfs.File.Sync)", "J6"),
		unless("brokerd/partlog/journal_replay.go", "if %s {", "at > end", "damage"),
		before("brokerd/partlog/journal_replay.go", "_, err = RemoveCompleteMark", "gap", "return nil"),
		either("brokerd/partlog/complete.go", "if %s {", "l.recovered.LostTo == NoOffset", "loss"),
	},
	Mutants: []Mutant{
		{Name: "no fsync of the journal", Switches: []string{"sync"}, Test: journalStory, Fails: "I34"},
		{Name: "J1: an entry in a new segment", Switches: []string{"J1"}, Test: journalStory, Fails: "I34"},
		{Name: "J2: entries outlive a truncation", Switches: []string{"J2 truncation"}, Test: journalStory, Fails: "I34"},
		{Name: "J2: entries outlive a compaction", Switches: []string{"J2 compaction"}, Test: journalStory, Fails: "I34"},
		{Name: "J2: entries outlive their segment", Switches: []string{"J2 retention"}, Test: journalStory, Fails: "I34"},
		{Name: "J2: a replay ignores the journal mark", Switches: []string{"J2 replay"}, Test: journalStory, Fails: "I34"},
		{Name: "J2: a cancelled entry counts", Switches: []string{"J2 late"}, Test: journalStory, Fails: "I34"},
		{Name: "J3: no flush before the journal mark is removed", Switches: []string{"J3"}, Test: journalStory, Fails: "I34"},
		{Name: "J4: a journal mark that is not synced", Switches: []string{"J4"}, Test: journalStory, Fails: "I34"},
		{Name: "J5: a checkpoint without flushes", Switches: []string{"J5"}, Test: journalStory, Fails: "I34"},
		{Name: "J6: a replay without fsyncs", Switches: []string{"J6"}, Test: journalStory, Fails: "I34"},
		{Name: "a damaged frame is ignored", Switches: []string{"damage"}, Test: "TestDamageIsReportedAndEndsCompleteness"},
		{Name: "a complete log with a gap", Switches: []string{"gap"}, Test: "TestDamageIsReportedAndEndsCompleteness"},
		{Name: "a complete log that recovery has cut", Switches: []string{"loss"}, Test: "TestDamageIsReportedAndEndsCompleteness"},
	},
}
