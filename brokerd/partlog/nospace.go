package partlog

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

// A log on a full disk must still open, delete records, truncate and close, because deleting is the only way to get
// space back. None of these operations needs a free block or inode:
//
//	file                         without space
//	partition.meta, cleaned      is overwritten in place
//	leader-epochs                is removed, and recovery rebuilds it from the batches
//	indexes, producer snapshot   stay in memory until a later checkpoint
//	an empty active segment      has no file until its first append
//
// The exception is a truncation of bytes that consumers have received; see sent.go.

// noSpace adds ErrNoSpace to err if the disk is full. The failed operation must have left the log unchanged. That is
// never true for the fsync of a segment, after which the kernel may have dropped records.
func noSpace(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}

// unlessNoSpace returns nil for ErrNoSpace, and any other error unchanged. It is for writes that can wait.
func unlessNoSpace(err error) error {
	if errors.Is(err, ErrNoSpace) {
		return nil
	}
	return err
}

// canRetry reports whether an operation has only lacked a file descriptor, and has left its logs usable.
func canRetry(err error) bool { return disk.IsOutOfFiles(err) && !errors.Is(err, ErrStorage) }

// writeError describes a write that failed and left the log usable. A lack of space or of file descriptors is not a
// failure of the disk.
func (l *Log) writeError(action string, err error) error {
	if errors.Is(err, ErrNoSpace) || disk.IsOutOfFiles(err) {
		return fmt.Errorf("%s %s: %w", action, l.dir, err)
	}
	return fmt.Errorf("%w: %s %s: %w", ErrStorage, action, l.dir, err)
}

// failUnlessNoSpace is like fail, but leaves the log usable after ErrNoSpace.
func (l *Log) failUnlessNoSpace(action string, err error) error {
	if errors.Is(err, ErrNoSpace) {
		return l.writeError(action, err)
	}
	return l.fail(action, err)
}

// writeFixedFile durably replaces a small file whose size never changes. If there is no space for a second copy, it
// overwrites the file. The file fits in one sector, which a disk writes completely or not at all. If a disk does tear
// it, the checksum fails and Open rebuilds the file.
func writeFixedFile(fsys vfs.FS, name, magic string, body []byte) error {
	full := writeSmallFile(fsys, name, magic, body, true)
	if !errors.Is(full, ErrNoSpace) {
		return full
	}
	f, err := fsys.Open(name, false)
	if isNotExist(err) {
		return full
	}
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(sealEnvelope(magic, body), 0); err != nil {
		return errors.Join(noSpace(err), f.Close())
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(name))
}
