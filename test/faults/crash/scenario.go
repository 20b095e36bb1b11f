// Package crash kills a process at its n-th write, sync, rename or unlink, and checks the files that it leaves.
//
// A [Scenario] defines the initial directory, the process, and the check. [Scenario.Run] repeats it for each system
// call and each n, until the process finishes before its n-th call. By default it tries a sample of n;
// SKIFF_TEST_POWERCUT=all tries all, and a value such as rename-3 tries only that one.
//
// The process is killed before the call takes effect. Calls of all threads are counted together. The page cache
// survives a kill.
//
// With [Scenario.Disk], the power is also cut before each sync, and after the work. The tracer records what each sync
// has made durable, and replaces the files by that. The cut "power" loses everything else. The cut "contents" keeps all
// names, as a file system does that has just committed its journal. Torn writes are not simulated.
package crash

import (
	"context"
	"fmt"
	"iter"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Everything names an environment variable. Set it to "all" to try every n, or to the name of one Cut.
const Everything = "SKIFF_TEST_POWERCUT"

// Cut is where a process was killed.
type Cut struct {
	// Call is write, sync, rename or unlink for a kill, and power or contents for a power cut at a sync.
	Call string
	// N counts from 1.
	N int
}

// String names the cut.
func (c Cut) String() string { return fmt.Sprintf("%s-%d", c.Call, c.N) }

// loss is what a cut does to the changes that were not synced.
type loss int

const (
	loseNothing loss = iota
	// loseUnsynced undoes writes, and the creation, renaming and removal of files.
	loseUnsynced
	// loseContents undoes only writes.
	loseContents
)

// Scenario describes a process that must recover from a kill at any point.
type Scenario struct {
	// Prepare creates the initial files. If it is nil, the directory starts empty.
	Prepare func(t testing.TB, dir string)
	// Command returns the process to run. Without Drive, it must exit with code 0 when its work is done.
	Command func(dir string) *exec.Cmd
	// Drive, if not nil, sends work to the running process. Ctx is canceled if the process dies. When Drive returns,
	// the process is stopped and counts as finished.
	Drive func(ctx context.Context, t testing.TB, dir string)
	// Check validates the files after a kill, repeats the work, and validates the result. After a run without a kill it
	// is called with the zero Cut.
	Check func(t testing.TB, dir string, at Cut)
	// Disk, if set, adds power cuts. It is a pattern for the names in dir that belong to the process, such as "*".
	Disk string
	// Sample lists the values of n for a default run. Nil means 1 to 4, and then growing steps.
	Sample []int
	// Most is the largest n, for a process that never stops making calls. 0 means no limit.
	Most int
	// Patience is how long one process may take; 0 for 30 s.
	Patience time.Duration
}

// Run runs the scenario once for each kill point. It skips the test if processes cannot be traced.
func (s Scenario) Run(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("-short: starts processes")
	}
	if err := Available(); err != nil {
		t.Skip(err)
	}
	for _, c := range calls {
		if c.lost != loseNothing && s.Disk == "" {
			continue
		}
		cuts := 0
		for n := range s.numbers(c) {
			killed := s.cut(t, c, n)
			if t.Failed() || !killed {
				break
			}
			cuts++
		}
		t.Logf("%s: killed at %d calls", c.name, cuts)
	}
}

// afterTheWork is more calls than a scenario makes. A power cut at that point finds most missing syncs in one run.
const afterTheWork = 9999

// numbers yields the values of n to try.
func (s Scenario) numbers(c call) iter.Seq[int] {
	setting, number, _ := strings.Cut(os.Getenv(Everything), "-")
	all := setting == "all"
	switch n, err := strconv.Atoi(number); {
	case err == nil && setting == c.name:
		return slices.Values([]int{n})
	case err == nil:
		return slices.Values([]int{})
	case !all && s.Sample != nil && c.lost == loseUnsynced:
		return slices.Values([]int{afterTheWork})
	case !all && s.Sample != nil:
		return slices.Values(s.Sample)
	}
	return func(yield func(int) bool) {
		for n := 1; s.Most == 0 || n <= s.Most; n++ {
			if !yield(n) {
				return
			}
			if !all && n >= 4 {
				n += n/2 - 1
			}
		}
	}
}

// cut runs the scenario once and reports whether the process was killed.
func (s Scenario) cut(t *testing.T, c call, n int) (killed bool) {
	t.Helper()
	at := Cut{Call: c.name, N: n}
	t.Run(at.String(), func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "dir")
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if s.Prepare != nil {
			s.Prepare(t, dir)
		}
		killed = s.process(t, dir, c, n)
		if !killed {
			at = Cut{}
		}
		s.Check(t, dir, at)
	})
	return killed
}

// process runs the process until it is killed at its n-th call or has done its work.
func (s Scenario) process(t *testing.T, dir string, c call, n int) (killed bool) {
	t.Helper()
	patience := s.Patience
	if patience == 0 {
		patience = 30 * time.Second
	}
	said, err := os.CreateTemp(t.TempDir(), "output")
	if err != nil {
		t.Fatal(err)
	}
	defer said.Close()
	cmd := s.Command(dir)
	cmd.Stdout, cmd.Stderr = said, said
	run := &tracer{call: c, nth: n, below: dir, pattern: s.Disk}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	tracing, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan end, 1)
	go func() {
		status, err := run.run(tracing, cmd)
		cancel() // the process is gone
		ended <- end{status, err}
	}()
	if s.Drive != nil {
		s.Drive(ctx, t, dir)
		stop() // its work is done
	}
	last := <-ended
	switch text, _ := os.ReadFile(said.Name()); {
	case last.err != nil:
		t.Fatal(last.err)
	case run.killed:
		return true
	case s.Drive != nil && last.status.Signaled() || last.status.Exited() && last.status.ExitStatus() == 0:
		return false
	default:
		t.Fatalf("the process exited with status %#x (timeout %s):\n%s", last.status, patience, text)
	}
	return false
}

// end is how a process ended.
type end struct {
	status syscall.WaitStatus
	err    error
}
