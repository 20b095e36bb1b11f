package harness

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// previousCommit is the last published build. Every later build must be able to share a cluster with it.
const previousCommit = "229d26da6da798900612f3f9eb649b6f83b5dcc4"

// PreviousBinary returns the path of the last published skiff binary. The first call on a machine builds it from the
// Git history and stores it in $TOOLS, or else in bin/tools. Call it before t.Parallel, because the build is slow.
func PreviousBinary(t testing.TB) string {
	t.Helper()
	path, err := previousBinary()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var previousBinary = sync.OnceValues(func() (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	tools := cmp.Or(os.Getenv("TOOLS"), "bin/tools")
	if !filepath.IsAbs(tools) {
		tools = filepath.Join(root, tools)
	}
	path := filepath.Join(tools, "skiff-"+previousCommit[:7])
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	return path, buildCommit(root, previousCommit, path)
})

// buildCommit builds skiff as of a commit. The binary appears at path only when it is complete.
func buildCommit(repository, commit, path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}
	source, err := os.MkdirTemp(filepath.Dir(path), ".source-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(source)
	if err := runIn(repository, "git", "archive", "--output", filepath.Join(source, "source.tar"), commit); err != nil {
		return fmt.Errorf("the upgrade tests need commit %s; in a shallow clone, run `git fetch --unshallow` first: %w", commit, err)
	}
	if err := runIn(source, "tar", "-xf", "source.tar"); err != nil {
		return err
	}
	if err := runIn(source, "go", "build", "-trimpath", "-buildvcs=false", "-o", "skiff", "./cmd/skiff"); err != nil {
		return err
	}
	return os.Rename(filepath.Join(source, "skiff"), path)
}

func runIn(dir, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
