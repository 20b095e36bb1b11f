package vfs

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// sentAttribute is the extended attribute with a file's mark: 8 bytes of bootTag, and the position in 8 bytes. An
// attribute belongs to the inode, like the pages that it protects, and survives the process without an fsync.
const sentAttribute = "user.skiff.sent"

// bootTag identifies this run of the kernel. The marks of earlier runs have expired, because no socket survives a
// restart. Without that rule, recovery would copy each segment whose end a power cut has torn.
var bootTag = sync.OnceValue(func() []byte {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // without an id, marks never expire, which is safe
	sum := sha256.Sum256(id)
	return sum[:8:8]
})

// Sent implements SendableFile.
func (f osFile) Sent() (int64, error) {
	value := make([]byte, 16)
	err := f.control("fgetxattr", func(fd int) error {
		_, err := unix.Fgetxattr(fd, sentAttribute, value)
		return err
	})
	switch {
	case errors.Is(err, unix.ENODATA) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, os.ErrPermission):
		return 0, nil
	case err != nil || !bytes.HasPrefix(value, bootTag()):
		return 0, err
	}
	return int64(binary.BigEndian.Uint64(value[8:])), nil
}

// MarkSent implements SendableFile.
func (f osFile) MarkSent(mark int64) error {
	value := binary.BigEndian.AppendUint64(bootTag(), uint64(mark))
	return f.control("fsetxattr", func(fd int) error { return unix.Fsetxattr(fd, sentAttribute, value, 0) })
}

// SendTo implements SendableFile. Package net also uses sendfile(2), but only at the file offset, which all readers
// share.
func (f osFile) SendTo(socket syscall.RawConn, position int64, n int) (sent int, err error) {
	waitErr := socket.Write(func(out uintptr) (done bool) {
		for err = nil; sent < n && err == nil; {
			err = f.control("sendfile", func(in int) error {
				at := position + int64(sent)
				more, err := unix.Sendfile(int(out), in, &at, n-sent)
				if sent += max(more, 0); more == 0 && err == nil {
					return io.ErrUnexpectedEOF
				}
				return err
			})
		}
		return !errors.Is(err, unix.EAGAIN)
	})
	if waitErr != nil {
		return sent, waitErr
	}
	return sent, err
}

// CheckSpace implements SpaceChecker.
func (f osFile) CheckSpace(bytes int64) error {
	var stat unix.Statfs_t
	if err := f.control("fstatfs", func(fd int) error { return unix.Fstatfs(fd, &stat) }); err != nil {
		return err
	}
	if free := int64(stat.Bavail) * int64(stat.Bsize); free < bytes { //nolint:unconvert // Bsize has 32 bits on some platforms
		return fmt.Errorf("only %d bytes are free: %w", free, unix.ENOSPC)
	}
	return nil
}
