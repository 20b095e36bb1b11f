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

// previousCommit is the last build of the previous level of skiff.version. This build must be able to share a cluster
// with it.
const previousCommit = "b658a4a9e18b7e7576fa13714e501caf2edbb9ad"

// PreviousBinary returns the path of the skiff binary of the previous level. The first call on a machine builds it from
// the Git history and stores it in $TOOLS, or else in bin/tools. Call it before t.Parallel, because the build is slow.
func PreviousBinary(t testing.TB) string {
	t.Helper()
	SkipIfShort(t)
	path, err := previousBinary()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var previousBinary = sync.OnceValues(func() (string, error) { return binaryOf(previousCommit) })

func binaryOf(commit string) (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	tools := cmp.Or(os.Getenv("TOOLS"), "bin/tools")
	if !filepath.IsAbs(tools) {
		tools = filepath.Join(root, tools)
	}
	path := filepath.Join(tools, "skiff-"+commit[:7])
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	return path, buildCommit(root, commit, path)
}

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
