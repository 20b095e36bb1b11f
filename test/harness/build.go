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

	"github.com/skiffmq/skiff/cmd/skiff/tooltest"
	"github.com/skiffmq/skiff/internal/invariants"
)

// run holds the state that all tests of a binary share. Main initializes it.
var run struct {
	dir   string
	build func() (string, error)
}

// Main runs the tests of a package and returns their exit code: func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }.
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
		t.Skip("starts processes; run it with: make test PKG=... RUN=" + t.Name())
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

// BinaryWithTag builds skiff with a build tag and returns its path. It ignores SKIFF_BIN.
func BinaryWithTag(t testing.TB, tag string) string {
	t.Helper()
	SkipIfShort(t)
	if run.build == nil {
		t.Fatal("harness: TestMain does not call harness.Main")
	}
	path, err := compile("skiff-"+tag, tag)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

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
	return compile("skiff")
}

// compile builds skiff into the run's directory. It uses -trimpath, like `make build`, to share the build cache.
func compile(name string, tags ...string) (string, error) {
	if invariants.Enabled {
		tags = append(tags, "invariants")
	}
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	path := filepath.Join(run.dir, name)
	return path, runIn(root, "go", "build", "-trimpath", "-tags", strings.Join(tags, ","), "-o", path, "./cmd/skiff")
}

func moduleRoot() (string, error) {
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return "", fmt.Errorf("find the module: %w", err)
	}
	return strings.TrimSpace(string(root)), nil
}
