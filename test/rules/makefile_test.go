package rules_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// listedTargetsMax keeps the output of `make` on one screen. A variant of a target is a suite in test/run.sh.
const listedTargetsMax = 18

var (
	makeTarget   = regexp.MustCompile(`(?m)^([a-z-]+):`)
	listedTarget = regexp.MustCompile(`(?m)^([a-z-]+):.*## `)
	suiteName    = regexp.MustCompile(`(?m)^\t((?:long|bench)/[a-z-]+)\) ## `)
	// makeCommand matches a command in backticks, or after a colon if it has a variable.
	makeCommand = regexp.MustCompile("`make ([a-z-]+)(?: SUITE=([a-z-]+))?|: make ([a-z-]+) (?:SUITE=([a-z-]+)|[A-Z]+=)")
)

// namesIn returns the first group of each match in a file of the tree.
func namesIn(t *testing.T, path string, pattern *regexp.Regexp) []string {
	t.Helper()
	var names []string
	for _, match := range pattern.FindAllStringSubmatch(readText(t, filepath.Join(root, path)), -1) {
		names = append(names, match[1])
	}
	return names
}

func TestMakeListsFewTargets(t *testing.T) {
	if listed := namesIn(t, "Makefile", listedTarget); !slices.Contains(listed, "test") || len(listed) > listedTargetsMax {
		t.Errorf("make lists %q; want at most %d targets, with test among them", listed, listedTargetsMax)
	}
}

// unknownMakeCommands returns the targets and the suites, such as long/torture, that text names and that are not known.
func unknownMakeCommands(text string, known []string) []string {
	var unknown []string
	for _, match := range makeCommand.FindAllStringSubmatch(text, -1) {
		if name := strings.TrimSuffix(match[1]+match[3]+"/"+match[2]+match[4], "/"); !slices.Contains(known, name) {
			unknown = append(unknown, name)
		}
	}
	return unknown
}

func TestEveryMentionedMakeCommandExists(t *testing.T) {
	known := append(namesIn(t, "Makefile", makeTarget), namesIn(t, "test/run.sh", suiteName)...)
	planted := strings.ReplaceAll("`M test`, `M gone`, `M long SUITE=torture`; again: M long SUITE=gone", "M", "make")
	if got := unknownMakeCommands(planted, known); !slices.Equal(got, []string{"gone", "long/gone"}) {
		t.Fatalf("got %q, want the unknown target and the unknown suite", got)
	}
	for _, top := range topLevel {
		err := filepath.WalkDir(filepath.Join(root, top), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !slices.Contains([]string{".go", ".md", ".sh"}, filepath.Ext(path)) {
				return err
			}
			for _, name := range unknownMakeCommands(readText(t, path), known) {
				t.Errorf("%s names the make target or suite %s, which does not exist", path, name)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A smoke test or a suite whose test was renamed would pass without running anything.
func TestRunScriptNamesTestsThatExist(t *testing.T) {
	tests := functionNames(parseSources(t))
	for _, name := range namesIn(t, "test/run.sh", regexp.MustCompile(`[\s'](Test[A-Z]\w+)`)) {
		if !tests[name] {
			t.Errorf("test/run.sh names %s, which does not exist", name)
		}
	}
}

// The make 3.81 of macOS always passes only -c to the shell. `make up` must not run an old binary there.
func TestCompileErrorFailsMakeWithoutShellFlags(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: runs make")
	}
	tools := t.TempDir()
	if err := os.WriteFile(filepath.Join(tools, "go"),
		[]byte("#!/bin/sh\n[ $1 != build ] || { echo syntax error; exit 1; }\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("make", "-C", root, "build", ".SHELLFLAGS=-c", "TOOLS="+tools).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "syntax error") {
		t.Errorf("got %v, want the compiler's failure:\n%s", err, out)
	}
}
