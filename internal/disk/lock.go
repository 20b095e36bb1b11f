package disk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Unlock releases the flock of f and closes it. Closing alone is not enough: a child process shares the lock between
// fork and exec, so the next attempt to lock the file could fail.
func Unlock(f *os.File) error {
	err := os.NewSyscallError("flock", unix.Flock(int(f.Fd()), unix.LOCK_UN))
	return errors.Join(err, f.Close())
}
