// Package vfs is the file system below partition logs.
//
// [FS] and [File] are the seam at which tests cut the power. [OSFS] implements them with system calls. A [Handle] opens
// its file on demand, and a [FileBudget] closes idle files. Everything is safe for concurrent use.
//
// Callers find the optional abilities by type assertion: [BulkSyncer], [SendableFile], [WriteStarter] and
// [SpaceChecker]. OSFS has them only on Linux.
package vfs

import (
	"errors"
	"io"
	"os"
	"syscall"
	"time"
)

// FS is a file system. Tests use partlogtest.CrashFS to simulate a power cut at any
// operation.
type FS interface {
	// MkdirAll is like os.MkdirAll.
	MkdirAll(dir string) error
	// ReadDir returns the names of the files in dir, in any order.
	ReadDir(dir string) ([]string, error)
	// Open opens a file for reading and writing. A missing file is created if create is true, and is fs.ErrNotExist
	// otherwise.
	Open(name string, create bool) (File, error)
	// Rename replaces newName; durable only after SyncDir.
	Rename(oldName, newName string) error
	// Remove unlinks a file; durable only after SyncDir.
	Remove(name string) error
	// SyncDir makes the names in dir durable.
	SyncDir(dir string) error
}

// File is an open file. All reads and writes are positional, so goroutines can share it.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Truncate sets the size.
	Truncate(size int64) error
	// Sync makes data and size durable.
	Sync() error
	// Size returns the size in bytes.
	Size() (int64, error)
	// ModTime returns when the file was last written.
	ModTime() (time.Time, error)
	// SetModTime sets the modification time.
	SetModTime(t time.Time) error
}

// BulkSyncer is an FS that can sync a whole file system with one call.
type BulkSyncer interface {
	// Device identifies the file system of dir. It returns false if SyncDevice is not reliable there.
	Device(dir string) (id uint64, ok bool)
	// SyncDevice makes all data and all names on the file system of dir durable.
	SyncDevice(dir string) error
	// WritebackError returns an error if the kernel has failed to write some of the file's data to disk.
	WritebackError(file File) error
}

// SendableFile is a File that can pass its pages to a socket. Only such a file has regions.
type SendableFile interface {
	File
	// Sent returns the last mark that a process has set since the machine started, or 0.
	Sent() (int64, error)
	// MarkSent stores a mark with the file. It need not survive a restart of the machine.
	MarkSent(mark int64) error
	// SendTo sends n bytes from position on, and returns how many it sent. That is less than n only with an error.
	SendTo(socket syscall.RawConn, position int64, n int) (int, error)
}

// WriteStarter is a File whose writeback can start before a sync.
type WriteStarter interface {
	// StartWrite starts the writeback from offset on, and does not wait for it.
	StartWrite(offset int64) error
}

// SpaceChecker is a File that can check the free space of its file system.
type SpaceChecker interface {
	// CheckSpace returns ENOSPC if the file system has fewer free bytes.
	CheckSpace(bytes int64) error
}

// OSFS is the operating system's file system.
type OSFS struct{}

// MkdirAll implements FS.
func (OSFS) MkdirAll(dir string) error { return os.MkdirAll(dir, 0o700) }

// ReadDir implements FS.
func (OSFS) ReadDir(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, 0, len(entries))
	for _, entry := range entries {
		if !entry.IsDir() {
			names = append(names, entry.Name())
		}
	}
	return names, nil
}

// Open implements FS. It avoids os.OpenFile, which makes five more system calls to try the network poller on the file.
func (OSFS) Open(name string, create bool) (File, error) {
	flags := syscall.O_RDWR | syscall.O_CLOEXEC
	if create {
		flags |= syscall.O_CREAT
	}
	for {
		if fd, err := syscall.Open(name, flags, 0o600); err == nil {
			return osFile{os.NewFile(uintptr(fd), name)}, nil
		} else if !errors.Is(err, syscall.EINTR) {
			return nil, &os.PathError{Op: "open", Path: name, Err: err}
		}
	}
}

// Rename implements FS.
func (OSFS) Rename(oldName, newName string) error { return os.Rename(oldName, newName) }

// Remove implements FS.
func (OSFS) Remove(name string) error { return os.Remove(name) }

// SyncDir implements FS.
func (OSFS) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

type osFile struct{ *os.File }

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f osFile) ModTime() (time.Time, error) {
	info, err := f.Stat()
	if err != nil {
		return time.Time{}, err
	}
	return info.ModTime(), nil
}

func (f osFile) SetModTime(t time.Time) error { return os.Chtimes(f.Name(), t, t) }
