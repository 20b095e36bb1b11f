package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
)

// report is the comparison of the results with the list. Each test is in exactly one of its counts, or in problems.
type report struct {
	passed, irrelevant int
	// missing counts the tests that should have run and have no result.
	missing  int
	byCause  map[cause]int
	problems []string
	// flaky describes the passed tests that needed a second attempt.
	flaky []string
}

// explain returns the cause of a known failure, or no cause for a test that is unlisted and did not fail. Every other
// result is an error.
func (l list) explain(r result) (cause, error) {
	entries := l.matching(r.Test)
	switch {
	case r.Status == crashed:
		return cause{}, errors.New("crashed a process of Skiff: " + r.Failure)
	case r.Status == passed && len(entries) > 0:
		return cause{}, fmt.Errorf("passed, but line %d of the list names it", entries[0].line)
	case r.Status == irrelevant && len(entries) > 0 && !entries[0].notRun:
		return cause{}, fmt.Errorf("tested nothing, but line %d of the list names it", entries[0].line)
	case r.Status == passed || r.Status == irrelevant:
		return cause{}, nil
	case len(entries) == 0:
		return cause{}, errors.New("failed, and is not in the list: " + r.Failure)
	}
	for _, e := range entries {
		if strings.Contains(r.Failure, e.text) {
			return e.cause, nil
		}
	}
	return cause{}, fmt.Errorf("failed without the text of line %d of the list: %s", entries[0].line, r.Failure)
}

// compare checks the results of the tests.
// Unless all is set, those that the list marks as not run count by their entry.
func compare(tests []test, results map[string]result, known list, all bool) report {
	rep := report{byCause: map[cause]int{}}
	for _, t := range tests {
		if e, ok := known.notRun(t.name); ok && !all {
			rep.byCause[e.cause]++
		} else if r, ok := results[t.name]; ok {
			rep.add(r, known)
		} else {
			rep.missing++
		}
	}
	return rep
}

func (rep *report) add(r result, known list) {
	switch c, err := known.explain(r); {
	case err != nil:
		rep.problems = append(rep.problems, r.Test+" "+err.Error())
	case r.Status == passed:
		rep.passed++
		if r.Earlier != "" {
			rep.flaky = append(rep.flaky, r.Test+" passed after it had failed: "+r.Earlier)
		}
	case r.Status == irrelevant:
		rep.irrelevant++
	default:
		rep.byCause[c]++
	}
}

func (rep report) print(w io.Writer) {
	for _, line := range rep.flaky {
		fmt.Fprintln(w, "FLAKY", line)
	}
	for _, line := range rep.problems {
		fmt.Fprintln(w, "UNEXPECTED", line)
	}
	notRun := rep.count(func(c cause) bool { return c.notRun })
	known := rep.count(func(c cause) bool { return !c.notRun })
	fmt.Fprintf(w, "%d passed (%d flaky), %d known failures, %d listed as not run, ",
		rep.passed, len(rep.flaky), known, notRun)
	fmt.Fprintf(w, "%d tested no server, %d unexpected, %d without a result\n",
		rep.irrelevant, len(rep.problems), rep.missing)
}

// count returns the number of tests with the selected causes.
func (rep report) count(selected func(cause) bool) (n int) {
	for c, tests := range rep.byCause {
		if selected(c) {
			n += tests
		}
	}
	return n
}
