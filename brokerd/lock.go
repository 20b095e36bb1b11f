package brokerd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

// lockFile keeps two brokers from writing to the same directory. The controller cannot prevent that: it sees the same
// directory id and treats the second process as a restart of the first.
const lockFile = "lock"

func lockDirectory(dir string) (*os.File, error) {
	path := filepath.Join(dir, lockFile)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, exit.Refused(disk.MakeWritableHint(), "cannot lock the data directory: %w", err)
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = &exit.Error{Code: exit.CodeRefused, Cause: fmt.Sprintf("another process uses %s", dir), Fix: "stop it, or set log.dirs to another directory", Err: err}
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
