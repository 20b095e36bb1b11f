//go:build unix

package localcluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

// lock prevents two `up` processes from running the same cluster. The kernel releases it when the process exits, even
// after a crash.
type lock struct{ file *os.File }

func acquireLock(path string) (*lock, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, exit.Failed("choose a writable directory with --data", "%v", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		holder, _ := io.ReadAll(io.LimitReader(f, 32)) // best effort: only used in the error message
		f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, exit.Failed("stop it first, or choose another --data", "skiff up already runs this cluster (pid %s, lock %s)", strings.TrimSpace(string(holder)), path)
		}
		return nil, exit.Failed("", "lock %s: %v", path, err)
	}
	if err := f.Truncate(0); err == nil {
		_, err = f.WriteAt(fmt.Appendf(nil, "%d\n", os.Getpid()), 0)
		if err != nil {
			return nil, exit.Failed("", "lock %s: %v", path, errors.Join(err, f.Close()))
		}
	}
	return &lock{file: f}, nil
}

// IsStopped reports whether `skiff up` has run the cluster in data, and does not run it now.
func IsStopped(data string) bool {
	f, err := os.Open(layout{dir: data}.lock())
	if err != nil {
		return false
	}
	defer f.Close() // also releases the lock
	return unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) == nil
}

// release unlocks the file but does not remove it. Otherwise two processes could lock different files with the same
// name.
func (l *lock) release() error { return disk.Unlock(l.file) }
