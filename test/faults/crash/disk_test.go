package crash_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/test/faults/crash"
)

func init() { work["replace"] = func(args []string) error { return replaceFile(args[0], args[1:]) } }

// replaceFile replaces the file "f" with a rename. It runs only the named syncs.
func replaceFile(dir string, syncs []string) error {
	f, err := os.Create(filepath.Join(dir, "temp"))
	if err != nil {
		return err
	}
	_, err = f.WriteString("new")
	if slices.Contains(syncs, "file") {
		err = errors.Join(err, f.Sync())
	}
	err = errors.Join(err, f.Close(), os.Rename(f.Name(), filepath.Join(dir, "f")))
	if slices.Contains(syncs, "directory") {
		err = errors.Join(err, disk.SyncDir(dir))
	}
	return err
}

func TestPowerCutDropsWhatWasNotSynced(t *testing.T) {
	for _, c := range []struct{ syncs, cut, want string }{
		{"file directory", "power-2", "old"},
		{"file directory", "power-3", "new"},
		{"file directory", "contents-2", "new"},
		{"file", "power-2", "old"},
		{"directory", "power-2", ""},
		{"directory", "contents-1", ""},
		{"directory", "sync-1", "new"}, // a kill does not show the missing sync
	} {
		t.Setenv(crash.Everything, c.cut)
		crash.Scenario{
			Prepare: func(t testing.TB, dir string) {
				if err := os.WriteFile(filepath.Join(dir, "f"), []byte("old"), 0o600); err != nil {
					t.Fatal(err)
				}
			},
			Command: func(dir string) *exec.Cmd { return process("replace", dir, c.syncs) },
			Check: func(t testing.TB, dir string, _ crash.Cut) {
				if got, err := os.ReadFile(filepath.Join(dir, "f")); err != nil || string(got) != c.want {
					t.Errorf("with syncs of %q: got %q, %v, want %q", c.syncs, got, err, c.want)
				}
			},
			Disk: "*",
		}.Run(t)
	}
}
