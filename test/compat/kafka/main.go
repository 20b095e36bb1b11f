// Command kafka runs Apache Kafka's own integration tests against real processes of Skiff, and compares the results
// with known-failures.txt. Run it with `make long SUITE=kafka`; docs/reference/kafka-tests.md describes it.
//
// The tests come compiled from Maven, and are not changed. The Java code in shim replaces the servers that they start.
// This command decides which tests run, and whether their results are the expected ones.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"syscall"
	"time"
)

// Paths are relative to the top of the tree.
const (
	sourceDir      = "test/compat/kafka"
	listPath       = sourceDir + "/known-failures.txt"
	divergencePath = "docs/reference/divergence.md"
	protocolPath   = "docs/reference/protocol.md"
	pagePath       = "docs/reference/kafka-tests.md"
)

type options struct {
	skiff, tools, out    string
	run, skip            string
	all, resume, control bool
	parallel, retries    int
	limit, period        time.Duration
}

func main() {
	var o options
	flag.StringVar(&o.skiff, "skiff", "bin/skiff", "the `binary` to test")
	flag.StringVar(&o.tools, "tools", "bin/tools", "`directory` that caches the jars and the shim")
	flag.StringVar(&o.out, "out", "bin/kafka-results", "`directory` for the results, and the logs of failed tests")
	flag.StringVar(&o.run, "run", "", "run only this Class or Class#method; a `regexp` for the start of the name")
	flag.StringVar(&o.skip, "skip", "", "leave out the tests whose name contains this `regexp`")
	flag.BoolVar(&o.all, "all", false, "also run the tests that the list marks as not run")
	flag.BoolVar(&o.resume, "resume", false,
		"keep earlier results; run the tests without one, then those with an unexpected one")
	flag.BoolVar(&o.control, "control", false, "test Kafka's own servers instead of Skiff, and expect no failure")
	flag.IntVar(&o.parallel, "parallel", 2*runtime.NumCPU(),
		"how many tests run at once, not counting those that mostly wait")
	flag.IntVar(&o.retries, "retries", 1, "how often a test runs again after an unexpected failure")
	flag.DurationVar(&o.limit, "limit", 3*time.Minute, "time limit of one test")
	flag.DurationVar(&o.period, "for", 24*time.Hour, "start no test after this time; continue with -resume")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "kafka:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) error {
	var known list
	if !o.control {
		var err error
		if known, err = readList(listPath, divergencePath); err != nil {
			return err
		}
	}
	java, tests, err := prepare(ctx, o.tools)
	if err != nil {
		return err
	}
	selected, err := o.selectTests(tests)
	if err != nil {
		return err
	}
	results, err := runTests(ctx, o, java, known, selected)
	if err != nil {
		return err
	}
	report := compare(selected, results, known, o.all)
	report.problems = append(report.problems, known.unused(tests)...)
	report.print(os.Stdout)
	if len(report.problems) > 0 || report.missing > 0 {
		return fmt.Errorf("%d results differ from %s, and %d tests have none; the logs are in %s",
			len(report.problems), listPath, report.missing, o.out)
	}
	if len(selected) < len(tests) || o.control {
		return nil
	}
	return writePage(pagePath, report.table())
}

func (o options) selectTests(tests []test) ([]test, error) {
	wanted, runErr := regexp.Compile(`^(?:` + o.run + `)(?:\b|$)`)
	unwanted, skipErr := regexp.Compile(o.skip)
	if err := errors.Join(runErr, skipErr); err != nil {
		return nil, err
	}
	selected := slices.DeleteFunc(slices.Clone(tests), func(t test) bool {
		return !wanted.MatchString(t.name) || o.skip != "" && unwanted.MatchString(t.name)
	})
	if len(selected) == 0 {
		return nil, fmt.Errorf("no test matches %q; %s/classes.txt lists the classes", o.run, sourceDir)
	}
	return selected, nil
}
