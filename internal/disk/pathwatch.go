package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// PathWatch detects that a file or directory is no longer at its path. Writes to open files still succeed after their
// directory is deleted, so a process would otherwise acknowledge data that disappears when it exits.
type PathWatch struct {
	path  string
	found fs.FileInfo
}

// ErrGone is returned by PathWatch.Check.
var ErrGone = errors.New("it was deleted, moved or unmounted")

// WatchPath remembers which file or directory is at path now.
func WatchPath(path string) (PathWatch, error) {
	found, err := os.Stat(path)
	return PathWatch{path: path, found: found}, err
}

// Check returns ErrGone if the path no longer exists or refers to a different file. Any other error, such as an I/O
// error, does not mean that the file is gone. The zero PathWatch always returns nil.
func (p PathWatch) Check() error {
	if p.found == nil {
		return nil
	}
	now, err := os.Stat(p.path)
	switch {
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR):
		return fmt.Errorf("%s: %w", p.path, ErrGone)
	case err != nil:
		return err
	case !os.SameFile(p.found, now):
		return fmt.Errorf("%s was replaced since startup: %w", p.path, ErrGone)
	}
	return nil
}
