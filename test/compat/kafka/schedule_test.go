package main

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func names(tests []test) (all []string) {
	for _, t := range tests {
		all = append(all, t.name)
	}
	return all
}

func TestNamesAreUniqueAndSelectable(t *testing.T) {
	tests := nameTests([]invocation{
		{Class: "a.Log", Method: "both", ID: "1", Mode: "Combined"},
		{Class: "a.Log", Method: "both", ID: "1", Mode: "Isolated"},
		{Class: "a.Log", Method: "both", ID: "1", Mode: "Isolated"},
		{Class: "a.Log", Method: "bothOrOne", ID: "2", Mode: "Combined"},
		{Class: "a.LogDirs", Method: "send", ID: "3", Parameters: "send(String).groupProtocol=consumer"},
		{Class: "a.Metrics", Method: "read", ID: "4", Parameters: "codec=Gzip@1f2e"},
		{Class: "b.Metrics", Method: "read", ID: "5"},
	})
	all := []string{
		"Log#both", "Log#both[2]", "Log#bothOrOne",
		"LogDirs#send[groupProtocol=consumer]", "a.Metrics#read", "b.Metrics#read",
	}
	for run, want := range map[string][]string{"": all, "Log": all[:3], "Log#both": all[:2], ".*=consumer": all[3:4], "Lo": nil} {
		got, err := (options{run: run}).selectTests(tests)
		if !slices.Equal(names(got), want) || (err != nil) != (want == nil) {
			t.Errorf("RUN=%s selects %q (%v), want %q", run, names(got), err, want)
		}
	}
	if tests[0].Mode != "Isolated" {
		t.Errorf("a test with both modes runs as %s", tests[0].Mode)
	}
}

func TestOnlyUnexpectedFailuresAreRepeated(t *testing.T) {
	tests := []test{{name: "A#new"}, {name: "A#fails"}, {name: "A#crashes"}, {name: "Dirs#movePasses"}, {name: "Dirs#moveFails"}}
	results := map[string]result{}
	for i, s := range []status{failed, crashed, passed, failed} {
		results[tests[i+1].name] = result{Test: tests[i+1].name, Status: s, Failure: "UNSUPPORTED_VERSION"}
	}
	for retry, want := range map[bool]string{false: "A#new", true: "A#fails"} {
		if got := names(pending(tests, results, example(t), retry)); !slices.Equal(got, []string{want}) {
			t.Errorf("with retry=%t, %q are pending, want %s", retry, got, want)
		}
	}
}

func TestResultsSurviveARunUnlessTheirTestRunsAgain(t *testing.T) {
	dir := t.TempDir()
	reopen := func(forget []test, results ...result) map[string]result {
		j, err := openJournal(dir, forget)
		for _, r := range results {
			err = errors.Join(err, j.add(r))
		}
		if err = errors.Join(err, j.file.Close()); err != nil {
			t.Fatal(err)
		}
		return j.last
	}
	reopen(nil, result{Test: "flaky", Status: failed, Failure: "timeout", Build: "1"},
		result{Test: "fixed", Status: failed, Failure: "wrong", Build: "1"}, result{Test: "again", Status: passed, Build: "1"})
	reopen([]test{{name: "again"}}, result{Test: "flaky", Status: passed, Build: "1"},
		result{Test: "fixed", Status: passed, Build: "2"})
	got := reopen(nil)
	if len(got) != 2 || got["flaky"].Earlier != "timeout" || got["fixed"].Earlier != "" || got["fixed"].Status != passed {
		t.Errorf("got %+v", got)
	}
}

func TestWaitingTestsMakeRoomUpToALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Int32
		err := inParallel(t.Context(), make([]test, 100), 2, time.Now().Add(time.Minute), func(test) error {
			started.Add(1)
			time.Sleep(time.Hour)
			return nil
		})
		if err != nil || started.Load() != 2*jvmsPerBusyTest {
			t.Errorf("%d tests started before the end (%v), want %d", started.Load(), err, 2*jvmsPerBusyTest)
		}
		broken := errors.New("no java")
		if err := inParallel(t.Context(), make([]test, 100), 2, time.Now(),
			func(test) error { return broken }); !errors.Is(err, broken) {
			t.Errorf("got %v, want %v", err, broken)
		}
	})
}
