package disk

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// LockFile is the file in a data directory that a running node keeps locked.
const LockFile = "lock"

// ErrLocked is returned when another process holds a lock.
var ErrLocked = errors.New("another process uses the directory")

// Lock locks a file exclusively until [Unlock] is called or the process exits. It creates the file if necessary, and
// does not wait. The error is an [*os.PathError] only if the file cannot be opened.
func Lock(path string) (*os.File, error) {
	return lock(path, os.O_CREATE|os.O_RDWR, unix.LOCK_EX)
}

// LockShared is like [Lock], but admits other callers of LockShared and does not create the file.
func LockShared(path string) (*os.File, error) { return lock(path, os.O_RDONLY, unix.LOCK_SH) }

func lock(path string, flag, how int) (*os.File, error) {
	f, err := os.OpenFile(path, flag, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), how|unix.LOCK_NB); err != nil {
		f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("%w: %s is locked", ErrLocked, path)
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return f, nil
}

// Unlock releases the flock of f and closes it. Closing alone is not enough: a child process shares the lock between
// fork and exec, so the next attempt to lock the file could fail.
func Unlock(f *os.File) error {
	err := os.NewSyscallError("flock", unix.Flock(int(f.Fd()), unix.LOCK_UN))
	return errors.Join(err, f.Close())
}
