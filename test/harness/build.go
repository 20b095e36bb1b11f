package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/cli/tooltest"
	"github.com/skiffmq/skiff/internal/invariants"
)

// run holds the state that all tests of a binary share. Main initializes it.
var run struct {
	dir   string
	build func() (string, error)
}

// Main runs the tests of a package and returns their exit code: func TestMain(m *testing.M) { os.Exit(harness.Main(m))
// }.
func Main(m *testing.M) int {
	if dir := os.Getenv(janitorVariable); dir != "" {
		if err := runJanitor(dir); err != nil {
			fmt.Fprintln(os.Stderr, "harness:", err)
			return 1
		}
		return 0
	}
	dir, err := os.MkdirTemp("", "skiff-harness-")
	if err != nil {
		fmt.Fprintln(os.Stderr, "harness:", err)
		return 1
	}
	defer os.RemoveAll(dir)
	// Tests look for whole sentences in the output of skiff, so it must not wrap.
	if err := errors.Join(tooltest.Isolate(), os.Setenv("COLUMNS", "100000")); err != nil {
		fmt.Fprintln(os.Stderr, "harness:", err)
		return 1
	}
	run.dir, run.build = dir, sync.OnceValues(build)
	return m.Run()
}

// SkipIfShort skips a test under -short, which starts no processes. Every function of this package that starts one
// calls it.
func SkipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("-short: starts processes; run it with: make test PKG=... RUN=" + t.Name())
	}
}

// Binary returns the path of the skiff binary of this test run.
func Binary(t testing.TB) string {
	t.Helper()
	SkipIfShort(t)
	if run.build == nil {
		t.Fatal("harness: TestMain does not call harness.Main")
	}
	path, err := run.build()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// NextBinary returns the path of a skiff binary that also supports a made-up next level of skiff.version.
func NextBinary(t testing.TB) string {
	t.Helper()
	Binary(t) // compiles the shared packages once
	path, err := nextBinary()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var nextBinary = sync.OnceValues(func() (string, error) { return compile("./test/harness/nextlevel", "skiff-next") })

// InstalledClients returns the directory of the "java" or "python" client libraries. It is empty unless `make ci` or
// `make long SUITE=clients` has installed them.
func InstalledClients(language string) string {
	if dir := os.Getenv("SKIFF_TEST_CLIENTS"); dir != "" {
		return filepath.Join(dir, language)
	}
	return ""
}

func build() (string, error) {
	if path := os.Getenv("SKIFF_BIN"); path != "" {
		return filepath.Abs(path)
	}
	return compile("./cmd/skiff", "skiff")
}

// compile builds a program into the run's directory. It uses -trimpath, like `make build`, to share the build cache.
func compile(program, name string) (string, error) {
	tags := ""
	if invariants.Enabled {
		tags = "invariants"
	}
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	path := filepath.Join(run.dir, name)
	return path, runIn(root, "go", "build", "-trimpath", "-tags", tags, "-o", path, program)
}

func moduleRoot() (string, error) {
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return "", fmt.Errorf("find the module: %w", err)
	}
	return strings.TrimSpace(string(root)), nil
}

func runIn(dir, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
