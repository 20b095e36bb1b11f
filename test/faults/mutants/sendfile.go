package main

// sendfile tests the rules that keep a truncation from changing bytes in a consumer's socket (I33). TMPDIR must support
// extended attributes, or the tests are skipped and the mutants survive.
var sendfile = Suite{
	Name: "sendfile", Package: "./brokerd/partlog",
	Edits: []Edit{
		either("brokerd/partlog/sent.go", "from.Sent(); %s {", "err == nil && mark <= position", "in place"),
		either("brokerd/partlog/sent.go", "if %s {", "err == nil && mark < end", "lower mark"),
	},
	Mutants: []Mutant{
		{Name: "a truncation shortens a file that was sent", Switches: []string{"in place"}, Test: "TestNoChangeOfTheLogReachesAStalledConsumer"},
		{Name: "recovery shortens a file that was sent", Switches: []string{"in place"}, Test: "TestRecoveryDoesNotChangeWhatAKilledProcessHasSent"},
		{Name: "a shorter read lowers the mark", Switches: []string{"lower mark"}, Test: "TestNoChangeOfTheLogReachesAStalledConsumer"},
	},
}
