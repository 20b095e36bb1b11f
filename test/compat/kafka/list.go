package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// kind is the first word of a cause in known-failures.txt.
type kind string

const (
	missing  kind = "missing" // a feature that Skiff does not have
	differs  kind = "differs" // a row of docs/reference/divergence.md, named by its first cell
	needsJVM kind = "jvm"     // the test uses the memory, the files or the plugins of Kafka's own servers
)

// cause is why some tests fail.
type cause struct {
	kind kind
	name string
	// notRun says that the tests run only with -all.
	notRun bool
}

// entry says that the tests that match a pattern fail with a text.
type entry struct {
	cause
	line  int
	tests *regexp.Regexp
	// text must be a part of the failure, so that the entry does not hide a failure with another cause.
	text string
}

// list is the content of known-failures.txt. The head of that file describes the format.
type list []entry

func readList(path, divergencePath string) (list, error) {
	text, listErr := os.ReadFile(path)
	divergence, pageErr := os.ReadFile(divergencePath)
	if err := errors.Join(listErr, pageErr); err != nil {
		return nil, err
	}
	known, err := parseList(string(text), string(divergence))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return known, nil
}

func parseList(text, divergence string) (list, error) {
	var known list
	var current cause
	for i, line := range strings.Split(text, "\n") {
		var err error
		switch trimmed := strings.TrimSpace(line); {
		case trimmed == "" || trimmed[0] == '#':
		case line[0] != ' ':
			current, err = parseCause(trimmed, divergence)
		default:
			e := parseEntry(trimmed)
			e.cause, e.line = current, i+1
			known, err = append(known, e), e.check()
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return known, nil
}

func parseCause(line, divergence string) (cause, error) {
	line, notRun := strings.CutSuffix(line, " (not run)")
	word, name, _ := strings.Cut(line, ": ")
	c := cause{kind(word), name, notRun}
	switch {
	case name == "" || !slices.Contains([]kind{missing, differs, needsJVM}, c.kind):
		return c, fmt.Errorf("%q is not a cause; want %s, %s or %s, a colon and a name", line, missing, differs, needsJVM)
	case c.kind == differs && !strings.Contains(divergence, "\n| "+name+" |"):
		return c, fmt.Errorf("no row of %s starts with %q", divergencePath, name)
	case c.kind == differs && notRun:
		return c, errors.New("the tests of a difference must run")
	}
	return c, nil
}

func parseEntry(line string) entry {
	pattern, text, _ := strings.Cut(line, " ")
	quoted := strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*")
	return entry{tests: regexp.MustCompile("^" + quoted + "$"), text: strings.TrimSpace(text)}
}

func (e entry) check() error {
	switch {
	case e.kind == "":
		return errors.New("a test stands before the first cause")
	case e.text == "" && !e.notRun:
		return errors.New("a test that runs needs a part of its failure after its name")
	}
	return nil
}

// matching returns the entries for a test.
func (l list) matching(name string) list {
	var found list
	for _, e := range l {
		if e.tests.MatchString(name) {
			found = append(found, e)
		}
	}
	return found
}

// notRun returns the first entry that keeps a test from running.
func (l list) notRun(name string) (entry, bool) {
	for _, e := range l.matching(name) {
		if e.notRun {
			return e, true
		}
	}
	return entry{}, false
}

// unused returns a problem for each entry that matches no test.
func (l list) unused(tests []test) (problems []string) {
	for _, e := range l {
		if !slices.ContainsFunc(tests, func(t test) bool { return e.tests.MatchString(t.name) }) {
			problems = append(problems, fmt.Sprintf("line %d of the list matches no test", e.line))
		}
	}
	return problems
}
