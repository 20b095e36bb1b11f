package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Device implements BulkSyncer. It accepts only local file systems on which syncfs(2) is as strong as fsync(2). On
// FUSE, for example, syncfs may return before the data is durable.
func (OSFS) Device(dir string) (id uint64, ok bool) {
	var fsys unix.Statfs_t
	var file unix.Stat_t
	if unix.Statfs(dir, &fsys) != nil || unix.Stat(dir, &file) != nil {
		return 0, false // the next access reports what is wrong with the directory
	}
	kind := uint32(fsys.Type)
	return file.Dev, kind == unix.EXT4_SUPER_MAGIC || kind == unix.XFS_SUPER_MAGIC || kind == unix.BTRFS_SUPER_MAGIC
}

// SyncDevice implements BulkSyncer. It also calls fsync, because the syncfs of older kernels does not report a failed
// journal.
func (OSFS) SyncDevice(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(os.NewSyscallError("syncfs", unix.Syncfs(int(d.Fd()))), d.Sync(), d.Close())
}

// WritebackError implements BulkSyncer. The result of syncfs is not enough: it omits an earlier error that another
// process has already seen, and before Linux 5.8 it omits all of them. sync_file_range(2) reports the file's write
// errors as fsync does, but does not flush the disk's cache.
func (OSFS) WritebackError(file File) error {
	f, ok := file.(osFile)
	if !ok {
		return file.Sync()
	}
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
	if errors.Is(err, errors.ErrUnsupported) {
		return file.Sync()
	}
	return os.NewSyscallError("sync_file_range", err)
}
