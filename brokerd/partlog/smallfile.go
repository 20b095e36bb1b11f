package partlog

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

// All files except the segments have the header of [disk.Seal]. A file is written as NAME.tmp and renamed; see also
// writeFixedFile and prepareDevice.
const (
	// smallFileBytesMax bounds a file that is read whole.
	smallFileBytesMax = 256 << 20
	tmpSuffix         = ".tmp"
)

// newestVersion returns the newest format version for a magic. Files without transactions use a lower one.
func newestVersion(magic string) uint32 {
	if magic == snapshotMagic {
		return snapshotTxnVersion
	}
	return 1
}

// sealEnvelope returns a file of the newest version.
func sealEnvelope(magic string, body []byte) []byte {
	return sealVersion(magic, newestVersion(magic), body)
}

func sealVersion(magic string, version uint32, body []byte) []byte {
	file, err := disk.Seal(magic, version, body)
	if err != nil {
		panic(err) // the magics are constants, and no body comes near 4 GiB
	}
	return file
}

// openEnvelope verifies a file and returns its version and body. It checks the version after the checksum, so that a
// flipped bit in the version counts as damage and not as a newer format.
func openEnvelope(magic string, file []byte) (version uint32, body []byte, err error) {
	version, body, err = disk.Unseal(magic, file)
	switch {
	case errors.Is(err, disk.ErrWrongMagic):
		return 0, nil, fmt.Errorf("%w: %w", disk.ErrDamaged, err)
	case err != nil:
		return 0, nil, err
	case version == 0 || version > newestVersion(magic):
		return 0, nil, fmt.Errorf("%w: version %d, this build supports 1 to %d",
			ErrUnsupportedVersion, version, newestVersion(magic))
	}
	return version, body, nil
}

// readSmallFile verifies a file and returns its body. Callers check for fs.ErrNotExist, ErrUnsupportedVersion and
// disk.ErrDamaged. They rebuild a damaged file.
func readSmallFile(fsys vfs.FS, name, magic string) ([]byte, error) {
	_, body, err := readVersioned(fsys, name, magic)
	return body, err
}

// readVersioned is like readSmallFile, and also returns the format version.
func readVersioned(fsys vfs.FS, name, magic string) (version uint32, body []byte, err error) {
	raw, err := readWhole(fsys, name)
	if err != nil {
		return 0, nil, err
	}
	if version, body, err = openEnvelope(magic, raw); err != nil {
		return 0, nil, fmt.Errorf("%s: %w", name, err)
	}
	return version, body, nil
}

func readWhole(fsys vfs.FS, name string) (raw []byte, err error) {
	f, err := fsys.Open(name, false)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if size > smallFileBytesMax {
		return nil, fmt.Errorf("%s: %w: %d bytes, the limit is %d", name, disk.ErrDamaged, size, smallFileBytesMax)
	}
	raw = make([]byte, size)
	if n, err := f.ReadAt(raw, 0); err != nil && (n < len(raw) || !errors.Is(err, io.EOF)) {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return raw, nil
}

// writeSmallFile replaces a file. If durable is false it skips the fsyncs. A power cut can then leave the old file, or
// a damaged one that fails its checksum.
//
// A durable write needs two fsyncs. The first, before the rename, keeps the name from pointing to unwritten data. The
// second, on the directory, keeps the old file from coming back.
//
// After ErrNoSpace the old file is unchanged.
func writeSmallFile(fsys vfs.FS, name, magic string, body []byte, durable bool) error {
	return writeSealed(fsys, name, sealEnvelope(magic, body), durable)
}

// writeSealed is like writeSmallFile, for content that has its header already.
func writeSealed(fsys vfs.FS, name string, raw []byte, durable bool) error {
	if err := writeTmp(fsys, name+tmpSuffix, raw, durable); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	if err := fsys.Rename(name+tmpSuffix, name); err != nil {
		return fmt.Errorf("write %s: %w", name, noSpace(err))
	}
	if !durable {
		return nil
	}
	if err := fsys.SyncDir(filepath.Dir(name)); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

// writeTmp writes a temporary file. If the disk is full, it removes the file again and returns ErrNoSpace.
func writeTmp(fsys vfs.FS, name string, raw []byte, durable bool) error {
	err := noSpace(writeWhole(fsys, name, raw, durable))
	if errors.Is(err, ErrNoSpace) {
		return errors.Join(err, removeFile(fsys, name))
	}
	return err
}

func writeWhole(fsys vfs.FS, name string, raw []byte, durable bool) (err error) {
	f, err := fsys.Open(name, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	// Skip Truncate if the file is already empty. On ext4, closing a truncated file triggers a disk write.
	size, err := f.Size()
	if err == nil && size > 0 {
		err = f.Truncate(0)
	}
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(raw, 0); err != nil {
		return err
	}
	if durable {
		return f.Sync()
	}
	return nil
}

// overwrite replaces a file in place, without an fsync. A crash or an error can leave it damaged.
func overwrite(fsys vfs.FS, name string, raw []byte) (err error) {
	f, err := fsys.Open(name, true)
	if err != nil {
		return noSpace(err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := f.WriteAt(raw, 0); err != nil {
		return noSpace(err)
	}
	size, err := f.Size()
	if err == nil && size > int64(len(raw)) {
		err = f.Truncate(int64(len(raw)))
	}
	return err
}

// removeFile removes a file if it exists.
func removeFile(fsys vfs.FS, name string) error {
	if err := fsys.Remove(name); err != nil && !isNotExist(err) {
		return fmt.Errorf("remove %s: %w", name, err)
	}
	return nil
}
