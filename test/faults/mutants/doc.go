// Command mutants disables one safety check at a time in the source, and verifies that a test then fails.
//
// A suite is one test binary, built with `go test -overlay`, so the work tree is not changed. Each edit wraps a check
// in a switch, `mutated("name")`. An environment variable sets the switches, so one build serves all mutants of a
// suite. Patch files would need one build for each mutant. An edit must match the source exactly once: update it when
// you change that line.
//
//	go run ./test/faults/mutants            all suites
//	go run ./test/faults/mutants -suite guard
package main
