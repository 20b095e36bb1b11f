package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"time"
)

// switchVariable holds the switches that are set, separated by commas. It does not begin with SKIFF_, because
// `skiff up` hides such variables from its nodes.
const switchVariable = "MUTANT_SWITCHES"

// Suite is one test binary with its mutants.
type Suite struct {
	// Name for the command line.
	Name string
	// Package holds the tests, for example ./quorum/active.
	Package string
	// Edits of the sources, in any package of the module.
	Edits []Edit
	// Mutants that the edits make possible.
	Mutants []Mutant
	// Args are extra test flags. Timeout limits one test; 0 means testTimeout.
	Args    []string
	Timeout time.Duration
}

// Edit replaces a piece of source.
type Edit struct {
	// File is a slash-separated path relative to the module root.
	File string
	// Old must be in the file exactly once.
	Old string
	// New behaves as Old does unless mutated(switch) is true.
	New string
}

// unless returns an edit that makes a condition false in the mutant. Frame is the surrounding code, with %s for the
// condition.
func unless(file, frame, condition, name string) Edit {
	return Edit{File: file, Old: fmt.Sprintf(frame, condition), New: fmt.Sprintf(frame, fmt.Sprintf("((%s) && !mutated(%q))", condition, name))}
}

// either is like unless, but makes the condition true.
func either(file, frame, condition, name string) Edit {
	return Edit{File: file, Old: fmt.Sprintf(frame, condition), New: fmt.Sprintf(frame, fmt.Sprintf("((%s) || mutated(%q))", condition, name))}
}

// before returns an edit that inserts code before a statement in the mutant.
func before(file, statement, name, code string) Edit {
	return Edit{File: file, Old: statement, New: fmt.Sprintf("if mutated(%q) {\n%s\n}\n%s", name, code, statement)}
}

// withoutCall returns an edit that replaces a call by a nil error in the mutant.
func withoutCall(file, call, name string) Edit {
	return Edit{File: file, Old: call, New: fmt.Sprintf("func() error {\nif mutated(%q) {\nreturn nil\n}\nreturn %s\n}()", name, call)}
}

// Mutant is the product with one safety check disabled.
type Mutant struct {
	// Name describes the disabled check.
	Name string
	// Switches to set.
	Switches []string
	// Test names the top-level test in the suite's package that must fail with this mutant.
	Test string
	// Env holds extra environment variables of the test.
	Env []string
	// Fails, if set, must be in the output of the failed test.
	Fails string
}

// only returns the suite with just the mutants whose names contain the text.
func (s *Suite) only(text string) *Suite {
	some := *s
	some.Mutants = nil
	for _, m := range s.Mutants {
		if strings.Contains(m.Name, text) {
			some.Mutants = append(some.Mutants, m)
		}
	}
	return &some
}

// build makes the suite's test binary in dir. root is the module's root.
func (s *Suite) build(ctx context.Context, root, dir string) (*binary, error) {
	overlay, err := s.overlay(root, dir)
	if err != nil {
		return nil, err
	}
	b := &binary{
		path: filepath.Join(dir, s.Name+".test"), dir: filepath.Join(root, filepath.FromSlash(s.Package)),
		args: s.Args, timeout: cmp.Or(s.Timeout, testTimeout), sound: map[string]bool{},
		// A test that starts real processes builds skiff itself. That build needs the edits too.
		env: []string{"SKIFF_BIN=", fmt.Sprintf("GOFLAGS=%s '-overlay=%s'", os.Getenv("GOFLAGS"), overlay)},
	}
	cmd := exec.CommandContext(ctx, "go", "test", "-c", "-ldflags=-s -w", "-overlay", overlay, "-o", b.path, s.Package)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0") // shares the build cache with `make build`
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build the mutants of %s: %w\n%s", s.Name, err, bytes.TrimSpace(out))
	}
	return b, nil
}

// overlay writes the edited files and the -overlay file into dir.
func (s *Suite) overlay(root, dir string) (string, error) {
	sources := map[string]string{} // keyed by Edit.File
	for _, e := range s.Edits {
		text, ok := sources[e.File]
		if !ok {
			read, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(e.File)))
			if err != nil {
				return "", fmt.Errorf("suite %s: %w", s.Name, err)
			}
			text = string(read)
		}
		changed, err := e.apply(text)
		if err != nil {
			return "", fmt.Errorf("suite %s: %w", s.Name, err)
		}
		sources[e.File] = changed
		sources[path.Join(path.Dir(e.File), "mutated_overlay.go")] = switchSource(changed)
	}
	replace := map[string]string{}
	for file, text := range sources {
		to := filepath.Join(dir, s.Name+"-"+strings.ReplaceAll(file, "/", "-"))
		if err := os.WriteFile(to, []byte(text), 0o600); err != nil {
			return "", err
		}
		replace[filepath.Join(root, filepath.FromSlash(file))] = to
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	to := filepath.Join(dir, s.Name+"-overlay.json")
	return to, os.WriteFile(to, list, 0o600)
}

// apply makes the edit.
func (e *Edit) apply(text string) (string, error) {
	if n := strings.Count(text, e.Old); n != 1 {
		return "", fmt.Errorf("%s contains this text %d times, want once: %s", e.File, n, e.Old)
	}
	return strings.Replace(text, e.Old, e.New, 1), nil
}

// switchSource returns a source file that defines the function mutated in the package of neighbour.
func switchSource(neighbour string) string {
	name := "main"
	for line := range strings.Lines(neighbour) {
		if rest, ok := strings.CutPrefix(line, "package "); ok {
			name = strings.TrimSpace(rest)
			break
		}
	}
	return "package " + name + `

import (
	"os"
	"slices"
	"strings"
)

var mutations = strings.Split(os.Getenv("` + switchVariable + `"), ",")

func mutated(name string) bool { return slices.Contains(mutations, name) }
`
}
