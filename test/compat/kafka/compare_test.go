package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	exampleDivergence = "| where | Kafka |\n| fetch sessions | cached |\n"
	exampleList       = `# a comment
missing: share groups (not run)
  Share*

missing: moving replicas
  Dirs#move* UNSUPPORTED_VERSION

differs: fetch sessions
  Fetch#session[version=7] expected: <1>

jvm: metrics
  Dirs#moveAndMeasure BrokerServer.metrics
`
)

func example(t *testing.T) list {
	t.Helper()
	known, err := parseList(exampleList, exampleDivergence)
	if err != nil {
		t.Fatal(err)
	}
	return known
}

// compareResults compares a test for each result, and further tests that have none.
func compareResults(known list, all bool, results []result, without ...string) report {
	var tests []test
	byName := map[string]result{}
	for _, r := range results {
		tests, byName[r.Test] = append(tests, test{name: r.Test}), r
	}
	for _, name := range without {
		tests = append(tests, test{name: name})
	}
	return compare(tests, byName, known, all)
}

func TestEveryDifferenceFromTheListIsReported(t *testing.T) {
	for want, r := range map[string]result{
		"is not in the list":         {Test: "Fetch#other", Status: failed, Failure: "expected: <1>"},
		"passed, but line 6":         {Test: "Dirs#moveOne", Status: passed},
		"passed, but line 3":         {Test: "ShareTest#fetch", Status: passed},
		"tested nothing, but line 6": {Test: "Dirs#moveOne", Status: irrelevant},
		"without the text of line 9": {Test: "Fetch#session[version=7]", Status: failed, Failure: "expected: <2>"},
		"crashed":                    {Test: "Dirs#moveOne", Status: crashed, Failure: "panic: UNSUPPORTED_VERSION"},
	} {
		rep := compareResults(example(t), true, []result{r})
		if len(rep.problems) != 1 || !strings.Contains(rep.problems[0], want) || rep.passed != 0 || len(rep.byCause) != 0 {
			t.Errorf("%+v gives %+v, want only a problem with %q", r, rep, want)
		}
	}
}

func TestATestWithoutAResultNeverCountsAsPassed(t *testing.T) {
	if rep := compareResults(example(t), false, nil, "Produce#send",
		"Dirs#moveOne", "ShareTest#fetch"); rep.missing != 2 || rep.passed != 0 {
		t.Errorf("got %+v, want two tests without a result", rep)
	}
	if rep := compareResults(example(t), true, nil, "ShareTest#fetch"); rep.missing != 1 {
		t.Errorf("with -all got %+v, want one test without a result", rep)
	}
}

func TestAnEntryWithoutATestIsReported(t *testing.T) {
	tests := []test{{name: "ShareTest#fetch"}, {name: "Dirs#moveAndMeasure"}, {name: "Fetch#session[version=77]"}}
	if got := example(t).unused(tests); !slices.Equal(got, []string{"line 9 of the list matches no test"}) {
		t.Errorf("got %q", got)
	}
}

func TestInvalidListsAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"fault: loses records\n  A#b text":  "is not a cause",
		"missing\n  A#b text":               "is not a cause",
		"differs: fetch\n  A#b text":        "no row of",
		"differs: cached\n  A#b text":       "no row of",
		"differs: fetch sessions (not run)": "must run",
		"missing: a feature\n  A#b":         "line 2: a test that runs needs a part of its failure",
		"  A#b text":                        "before the first cause",
	} {
		if _, err := parseList(text, exampleDivergence); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, want %q", text, err, want)
		}
	}
}

// This fails when a row of divergence.md that the list names is renamed or removed.
func TestTheCommittedListIsValid(t *testing.T) {
	t.Chdir("../../..")
	if _, err := readList(listPath, divergencePath); err != nil {
		t.Error(err)
	}
}

func TestThePageCountsEachTestOnce(t *testing.T) {
	rep := compareResults(example(t), false, []result{
		{Test: "Produce#send", Status: passed},
		{Test: "Produce#slow", Status: passed, Earlier: "timeout"},
		{Test: "Tool#parse", Status: irrelevant},
		{Test: "Dirs#moveOne", Status: failed, Failure: "got UNSUPPORTED_VERSION"},
		{Test: "Dirs#moveAndMeasure", Status: failed, Failure: "needs BrokerServer.metrics"},
		{Test: "Fetch#session[version=7]", Status: failed, Failure: "expected: <1> but was: <0>"},
	}, "ShareTest#fetch", "ShareTest#acknowledge")
	if len(rep.problems) != 0 || len(rep.flaky) != 1 {
		t.Errorf("got the problems %q and the flaky tests %q, want none and one", rep.problems, rep.flaky)
	}
	path := filepath.Join(t.TempDir(), "page.md")
	write := func(page string) error {
		if err := os.WriteFile(path, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
		return writePage(path, rep.table())
	}
	if write("above\n"+tableStart) == nil {
		t.Error("a page without the end of the tables was accepted")
	}
	if err := write("above\n" + tableStart + "old" + tableEnd + "below\n"); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "above\n"+tableStart+exampleTable+tableEnd+"below\n" {
		t.Errorf("got %v and the page\n%s", err, got)
	}
}

const exampleTable = `
| result | tests |
|---|---:|
| **pass** | **2** |
| need a feature that Skiff does not have | 3 |
| meet a [documented difference](divergence.md) | 1 |
| **tests of behaviour that a client can see** | **6** |
| need Kafka's JVM | 1 |
| start no server, or skip themselves | 1 |

| missing feature | tests |
|---|---:|
| share groups (not run) | 2 |
| moving replicas | 1 |

| row of [divergence.md](divergence.md) | tests |
|---|---:|
| fetch sessions | 1 |

| what the test needs of Kafka's JVM | tests |
|---|---:|
| metrics | 1 |
`
