package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// PathWatch is a file or directory that was found at a path. A process that holds files open can go on writing to them after their
// directory was deleted or unmounted, and what it writes is lost with the process. A Place finds that out.
type PathWatch struct {
	path  string
	found fs.FileInfo
}

// ErrGone is returned by Place.Check.
var ErrGone = errors.New("it was deleted, moved or unmounted")

// WatchPath returns the Place of the file or directory that is at path now.
func WatchPath(path string) (PathWatch, error) {
	found, err := os.Stat(path)
	return PathWatch{path: path, found: found}, err
}

// Check returns ErrGone if the path is empty or has another file now. Every other error says nothing about the file: for example
// that the disk does not answer. The zero Place is never gone.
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
		return fmt.Errorf("%s is another file or directory than at the start: %w", p.path, ErrGone)
	}
	return nil
}
