package disk

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestUnlockReleasesALockThatAChildShares(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	for range 2 {
		f, err := os.Create(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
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
