package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// busyTime is how long a test counts as one that uses the CPU. A longer one mostly waits for timers, so another
	// test may start beside it.
	busyTime = 8 * time.Second
	// jvmsPerBusyTest limits the waiting tests, which still hold memory and use some CPU.
	jvmsPerBusyTest = 2
)

// runTests runs the selected tests, then repeats those that failed unexpectedly. It returns the last result of each.
func runTests(ctx context.Context, o options, java []string, known list, selected []test) (map[string]result, error) {
	tests := slices.DeleteFunc(slices.Clone(selected), func(t test) bool {
		_, notRun := known.notRun(t.name)
		return notRun && !o.all
	})
	forget := tests
	if o.resume {
		forget = nil
	}
	results, err := openJournal(o.out, forget)
	if err != nil {
		return nil, err
	}
	defer results.file.Close()
	jvms, err := newPool(o, java)
	if err != nil {
		return nil, err
	}
	defer jvms.close()

	end := time.Now().Add(o.period)
	for round := 0; round <= o.retries && err == nil; round++ {
		err = inParallel(ctx, pending(tests, results.last, known, round > 0), o.parallel, end, func(t test) error {
			r, err := jvms.run(ctx, t)
			if err != nil {
				return err
			}
			fmt.Fprintf(os.Stdout, "%-10s %5.1fs %s\n", r.Status, r.Seconds, t.name)
			return results.add(r)
		})
	}
	return results.last, err
}

// pending returns the tests without a result, or for a retry those with an unexpected failure. A crash and an
// unexpected pass are never repeated: a second attempt could hide them.
func pending(tests []test, results map[string]result, known list, retry bool) []test {
	return slices.DeleteFunc(slices.Clone(tests), func(t test) bool {
		r, done := results[t.name]
		if !retry {
			return done
		}
		_, unexpected := known.explain(r)
		return r.Status != failed || unexpected == nil
	})
}

// inParallel calls run for each test, until the end time, an interrupt or an error.
func inParallel(ctx context.Context, tests []test, parallel int, end time.Time, run func(test) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	busy, running := make(chan struct{}, parallel), make(chan struct{}, parallel*jvmsPerBusyTest)
	var wg sync.WaitGroup
	for _, t := range tests {
		running <- struct{}{}
		busy <- struct{}{}
		if ctx.Err() != nil || time.Now().After(end) {
			break
		}
		wg.Go(func() {
			release := sync.OnceFunc(func() { <-busy })
			time.AfterFunc(busyTime, release)
			if err := run(t); err != nil {
				fail(fmt.Errorf("run %s: %w", t.name, err))
			}
			release()
			<-running
		})
	}
	wg.Wait()
	fail(nil)
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}
