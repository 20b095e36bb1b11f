package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestUnlockReleasesALockThatAChildShares(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	for range 2 {
		f, err := Lock(path)
		if err != nil {
			t.Fatal(err)
		}
		shared, err := unix.Dup(int(f.Fd())) // as fork does
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.NewFile(uintptr(shared), path).Close() })
		if err := Unlock(f); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOnlySharedLocksAdmitEachOther(t *testing.T) {
	path := filepath.Join(t.TempDir(), LockFile)
	if _, err := LockShared(path); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("a shared lock of a missing file: %v, want fs.ErrNotExist", err)
	}
	for i, c := range []struct {
		first, second func(string) (*os.File, error)
		want          error
	}{{Lock, Lock, ErrLocked}, {Lock, LockShared, ErrLocked}, {LockShared, Lock, ErrLocked}, {LockShared, LockShared, nil}} {
		first, err := c.first(path)
		if err != nil {
			t.Fatal(err)
		}
		second, err := c.second(path)
		if err == nil {
			err = Unlock(second)
		}
		if !errors.Is(err, c.want) {
			t.Errorf("case %d: %v, want %v", i, err, c.want)
		}
		if err := Unlock(first); err != nil {
			t.Fatal(err)
		}
	}
}
