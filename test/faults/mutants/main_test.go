package main

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var all = flag.Bool("mutants.all", false, "try every suite, not only the quickest")

// By default the test runs only the quickest suites. -mutants.all runs the others too.
func TestTestsNoticeWhatIsMissing(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: compiles and runs other tests")
	}
	tried := []*Suite{&guard, &simulatedQuick, &torture}
	if *all {
		tried = suites()
	}
	root, err := moduleRoot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range tried {
		t.Run(s.Name, func(t *testing.T) {
			if err := s.run(t.Context(), root, t.Output()); err != nil {
				t.Error(err)
			}
		})
	}
}

// This test finds edits that no longer match the source, without building anything.
func TestEveryEditFindsItsPlace(t *testing.T) {
	root, err := moduleRoot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, s := range suites() {
		if names[s.Name] {
			t.Errorf("two suites are called %s", s.Name)
		}
		names[s.Name] = true
		if _, err := s.overlay(root, t.TempDir()); err != nil {
			t.Error(err)
		}
	}
}

func TestAnEditMustBeFoundOnce(t *testing.T) {
	e := Edit{File: "f.go", Old: "a", New: "b"}
	for text, ok := range map[string]bool{"": false, "xax": true, "xaxa": false} {
		got, err := e.apply(text)
		if (err == nil) != ok {
			t.Errorf("%q: %q, %v", text, got, err)
		}
		if err != nil && !strings.Contains(err.Error(), "f.go") {
			t.Errorf("%v does not name the file", err)
		}
	}
}

// The runner must report a test that always passes, always fails, or does not exist.
func TestASurvivorIsReported(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: starts processes")
	}
	m := Mutant{Switches: []string{"x"}, Test: "TestX"}
	cases := map[string]struct {
		script string
		want   string // in the error; empty for none
	}{
		"noticed":        {`[ -z "$MUTANT_SWITCHES" ] && echo "--- PASS: TestX (0.00s)" || { echo "--- FAIL: TestX (0.00s)"; exit 1; }`, ""},
		"a panic":        {`[ -z "$MUTANT_SWITCHES" ] && echo "--- PASS: TestX (0.00s)" || { echo "panic: I7"; exit 2; }`, ""},
		"not noticed":    {`echo "--- PASS: TestX (0.00s)"`, "passes despite the mutant"},
		"never passes":   {`echo "--- FAIL: TestX (0.00s)"; exit 1`, "does not pass without"},
		"no such test":   {`echo "testing: warning: no tests to run"; echo PASS`, "neither passed nor failed"},
		"another's fail": {`[ -z "$MUTANT_SWITCHES" ] && echo "--- PASS: TestX (0.00s)" || { echo "--- FAIL: TestXY (0.00s)"; exit 1; }`, "neither passed nor failed"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			b := &binary{path: filepath.Join(t.TempDir(), "test"), dir: t.TempDir(), timeout: testTimeout, sound: map[string]bool{}}
			if err := os.WriteFile(b.path, []byte("#!/bin/sh\n"+c.script+"\n"), 0o700); err != nil {
				t.Fatal(err)
			}
			err := b.try(t.Context(), &m)
			if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%v; want %q", err, c.want)
			}
		})
	}
}
