// Package disk has the operations on files that all nodes need: atomic writes, checksums, locks, free space and
// private permissions. Package fsm does not import it.
//
// A file is written under a temporary name, synced and renamed, and then its directory is synced. After a crash, the
// file has either its old or its new content. Concurrent writes to the same path are not safe.
package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// tempSuffix marks a file that is being written. If a crash leaves one behind, the next write replaces it.
const tempSuffix = ".tmp"

// WriteFileAtomic replaces the file at path with data. If it returns nil, the new content survives a power cut. If it
// returns an error, the file has its old content, unless only the final directory sync failed.
func WriteFileAtomic(path string, data []byte, perm fs.FileMode) error {
	temp := path + tempSuffix
	if err := writeSynced(temp, data, perm); err != nil {
		return errors.Join(err, RemoveIfExists(temp))
	}
	if err := os.Rename(temp, path); err != nil {
		return errors.Join(err, RemoveIfExists(temp))
	}
	return SyncDir(filepath.Dir(path))
}

func writeSynced(path string, data []byte, perm fs.FileMode) error {
	const create = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	f, err := os.OpenFile(path, create, perm)
	// Do not reuse a leftover. It may be a link or have wider permissions, and data may be a private key.
	if errors.Is(err, fs.ErrExist) && syscall.Unlink(path) == nil {
		f, err = os.OpenFile(path, create, perm)
	}
	if err != nil {
		return err
	}
	if _, err := f.Write(data); err != nil {
		return errors.Join(err, f.Close())
	}
	if err := f.Sync(); err != nil {
		return errors.Join(fmt.Errorf("sync %s: %w", path, err), f.Close())
	}
	return f.Close()
}

// RemoveIfExists is like os.Remove, but a missing file is not an error. It does not sync the directory.
func RemoveIfExists(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// SyncDir makes the creation, renaming and removal of files in dir durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	if err := d.Sync(); err != nil {
		return errors.Join(fmt.Errorf("sync %s: %w", dir, err), d.Close())
	}
	return d.Close()
}

// MkdirAll is like os.MkdirAll with mode 0700, but syncs the parent of each new directory. Otherwise a power cut could
// remove the directory with all its synced files.
func MkdirAll(dir string) error {
	dir = filepath.Clean(dir)
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return os.MkdirAll(dir, 0o700) // fails unless it is a directory
	}
	if err := MkdirAll(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return SyncDir(parent)
}

// ErrTooLarge is returned when a file is larger than its reader allows.
var ErrTooLarge = errors.New("file is larger than allowed")

// ReadFile reads a file. It returns ErrTooLarge if the file has more than maxBytes.
func ReadFile(path string, maxBytes int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(f, maxBytes+1))
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	if int64(len(data)) > maxBytes {
		return nil, fmt.Errorf("read %s: %w: more than %d bytes", path, ErrTooLarge, maxBytes)
	}
	return data, nil
}

// IsFull reports whether err means that a file system has no free blocks or inodes, or that a quota is used up.
func IsFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// IsOutOfFiles reports whether the process or the system has run out of file descriptors. That is not a disk failure.
func IsOutOfFiles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// Space returns the available and the total bytes of the file system that contains dir.
func Space(dir string) (free, total int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, fmt.Errorf("get free space of %s: %w", dir, err)
	}
	//nolint:gosec,unconvert // the types differ between systems
	return int64(st.Bavail) * int64(st.Bsize), int64(st.Blocks) * int64(st.Bsize), nil
}
