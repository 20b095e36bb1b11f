package quorumcmd_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// eachFile calls f with the data directory and everything in it. Files may vanish meanwhile.
func eachFile(t *testing.T, dir string, f func(path string, info fs.FileInfo) error) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = os.Lstat(path)
		}
		if err == nil {
			err = f(path, info)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func checkPrivate(t *testing.T, dir string) {
	t.Helper()
	eachFile(t, dir, func(path string, info fs.FileInfo) error {
		if info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %s", path, info.Mode())
		}
		return nil
	})
}

// The metadata contains SCRAM keys, so all files must be private. That includes the Raft library's snapshots, and files
// left by older versions.
func TestOtherUsersCannotReadMetadata(t *testing.T) {
	const soon = "metadata.log.max.snapshot.interval.ms=1"
	p := run(t, 101, filepath.Join(t.TempDir(), "data"), freeAddress(t), "--set", soon)
	initQuorum(t, p)
	p.Await(t, "a snapshot", func() bool {
		found, err := filepath.Glob(filepath.Join(p.dir, "raft/snapshots/*-*-*/state.bin"))
		return err == nil && len(found) > 0
	})
	checkPrivate(t, p.dir)
	if code := p.Stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d:\n%s", code, p.Output())
	}
	eachFile(t, p.dir, func(path string, info fs.FileInfo) error { return os.Chmod(path, info.Mode()|0o055) })
	again := run(t, 101, p.dir, p.addr, "--set", soon)
	again.awaitReady()
	checkPrivate(t, p.dir)
	if again.Line("made them private") == "" {
		t.Errorf("the log does not say what was changed:\n%s", again.Output())
	}
}
