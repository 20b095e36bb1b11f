package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// testTimeout is the default timeout of one test.
const testTimeout = 2 * time.Minute

// binary is a suite's test binary.
type binary struct {
	path string
	dir  string // where its tests expect to run
	args []string
	env  []string
	// timeout limits one test, because a mutant can make it hang.
	timeout time.Duration
	// sound holds the tests that passed without a mutant.
	sound map[string]bool
	// broke is the violation that the last failed simulator test printed.
	broke string
}

// run builds the suite, runs each mutant and prints the result. The error lists the mutants that survived.
func (s *Suite) run(ctx context.Context, root string, out io.Writer) error {
	dir, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	b, err := s.build(ctx, root, dir)
	if err != nil {
		return err
	}
	var failures []error
	for _, m := range s.Mutants {
		began := time.Now()
		err := b.try(ctx, &m)
		if err != nil {
			failures = append(failures, fmt.Errorf("%s, %s: %w", s.Name, m.Name, err))
		}
		conclusion := "noticed by"
		if err != nil {
			conclusion = "NOT noticed by"
		}
		if _, err := fmt.Fprintf(out, "%s: %s: %s %s (%s)%s\n", s.Name, m.Name, conclusion, m.Test, time.Since(began).Round(10*time.Millisecond), b.broke); err != nil {
			return err
		}
	}
	return errors.Join(failures...)
}

// try runs the mutant's test twice: on the unchanged code, and with the mutant enabled.
func (b *binary) try(ctx context.Context, m *Mutant) error {
	b.broke = ""
	if err := b.prove(ctx, m.Test, m.Env); err != nil {
		return err
	}
	passed, said, err := b.test(ctx, m.Test, m.Env, m.Switches)
	if err != nil {
		return err
	}
	if passed {
		return fmt.Errorf("%s passes despite the mutant:\n%s", m.Test, said)
	}
	if !strings.Contains(said, m.Fails) {
		return fmt.Errorf("%s fails, but not with %q:\n%s", m.Test, m.Fails, said)
	}
	b.broke = brokenSeed(said)
	return nil
}

// brokenWords is the maximum length of a printed violation.
const brokenWords = 120

// brokenSeed extracts the failing seed and its violation from the simulator's output.
func brokenSeed(said string) string {
	for line := range strings.Lines(said) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "seed ") && strings.Contains(line, " breaks ") {
			return ": " + line[:min(len(line), brokenWords)]
		}
	}
	return ""
}

// prove runs a test without a mutant, once.
func (b *binary) prove(ctx context.Context, name string, env []string) error {
	key := fmt.Sprint(name, env)
	if b.sound[key] {
		return nil
	}
	passed, said, err := b.test(ctx, name, env, nil)
	if err != nil {
		return err
	}
	if !passed {
		return fmt.Errorf("%s does not pass without the mutant either:\n%s", name, said)
	}
	b.sound[key] = true
	return nil
}

// test runs one test with the switches set and reports whether it passed. It returns an error if the test did not run.
func (b *binary) test(ctx context.Context, name string, env, switches []string) (passed bool, said string, err error) {
	args := append([]string{"-test.run", "^" + name + "$", "-test.v", "-test.timeout", b.timeout.String()}, b.args...)
	cmd := exec.CommandContext(ctx, b.path, args...)
	cmd.Dir = b.dir
	cmd.Env = append(slices.Concat(os.Environ(), b.env, env), switchVariable+"="+strings.Join(switches, ","))
	out, err := cmd.CombinedOutput()
	said = string(bytes.TrimSpace(out))
	var exit *exec.ExitError
	switch {
	case err == nil && strings.Contains(said, "--- PASS: "+name+" "):
		return true, said, nil
	case errors.As(err, &exit) && (strings.Contains(said, "--- FAIL: "+name+" ") || strings.Contains(said, "panic: ")):
		return false, said, nil
	}
	return false, said, fmt.Errorf("%s neither passed nor failed (%w):\n%s", name, err, said)
}
