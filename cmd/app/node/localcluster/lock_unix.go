//go:build unix

package localcluster

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

// acquireLock prevents two `up` processes from running the same cluster. Nothing removes the file, because two
// processes could then lock different files with the same name.
func acquireLock(path string) (*os.File, error) {
	f, err := disk.Lock(path)
	if errors.Is(err, disk.ErrLocked) {
		holder, _ := disk.ReadFile(path, 32) // best effort: only used in the error message
		return nil, exit.Failed("stop it first, or choose another --data",
			"skiff up already runs this cluster (pid %s, lock %s)", strings.TrimSpace(string(holder)), path)
	}
	if err != nil {
		return nil, exit.Failed("choose a writable directory with --data", "%v", err)
	}
	if err := f.Truncate(0); err == nil {
		_, err = f.WriteAt(fmt.Appendf(nil, "%d\n", os.Getpid()), 0)
		if err != nil {
			return nil, exit.Failed("", "lock %s: %v", path, errors.Join(err, f.Close()))
		}
	}
	return f, nil
}

// IsStopped reports whether `skiff up` has run the cluster in data, and does not run it now.
func IsStopped(data string) bool {
	f, err := disk.LockShared(layout{dir: data}.lock())
	return err == nil && disk.Unlock(f) == nil
}
