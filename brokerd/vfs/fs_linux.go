package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// A caller's type assertion fails silently, so the compiler checks the optional abilities here.
var (
	_ BulkSyncer   = OSFS{}
	_ SendableFile = osFile{}
	_ WriteStarter = osFile{}
	_ SpaceChecker = osFile{}
)

// Sync implements File. Unlike fsync(2), fdatasync(2) does not wait for the modification time.
func (f osFile) Sync() error {
	return f.control("fdatasync", unix.Fdatasync)
}

// StartWrite implements WriteStarter.
func (f osFile) StartWrite(offset int64) error {
	err := f.control("sync_file_range", func(fd int) error { return unix.SyncFileRange(fd, offset, 0, unix.SYNC_FILE_RANGE_WRITE) })
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, os.ErrPermission) { // sandboxes refuse the call
		return nil
	}
	return err
}

// control makes a system call on the file, and repeats it if a signal interrupts it.
func (f osFile) control(name string, call func(fd int) error) error {
	for {
		if err := call(int(f.Fd())); err == nil {
			return nil
		} else if !errors.Is(err, unix.EINTR) {
			return &os.PathError{Op: name, Path: f.Name(), Err: err}
		}
	}
}
