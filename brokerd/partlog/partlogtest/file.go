package partlogtest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"
)

// file is an open file.
type file struct {
	fs     *CrashFS
	name   string
	node   *inode
	closed bool
}

// ReadAt implements io.ReaderAt.
func (f *file) ReadAt(b []byte, at int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.usable(); err != nil {
		return 0, err
	}
	if at >= int64(len(f.node.data)) {
		return 0, io.EOF
	}
	n := copy(b, f.node.data[at:])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt implements io.WriterAt.
func (f *file) WriteAt(b []byte, at int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.usable(); err != nil {
		return 0, err
	}
	written := append([]byte{}, b...)
	err := f.fs.begin("write", f.name)
	if errors.Is(err, ErrPowerCut) {
		return 0, err
	}
	if err != nil {
		written = written[:len(b)/2]
	}
	f.apply(change{at, written})
	return len(written), err
}

// Truncate implements vfs.File.
func (f *file) Truncate(size int64) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.usable(); err != nil {
		return err
	}
	if size == int64(len(f.node.data)) {
		return nil
	}
	if err := f.fs.begin("truncate", f.name); err != nil {
		return err
	}
	f.apply(change{at: size})
	return nil
}

func (f *file) apply(ch change) {
	f.node.data = ch.apply(f.node.data)
	f.node.pending = append(f.node.pending, ch)
	f.node.modified = f.fs.clock()
}

// Sync implements vfs.File.
func (f *file) Sync() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.usable(); err != nil {
		return err
	}
	if err := f.fs.begin("sync", f.name); err != nil {
		return err
	}
	f.node.durable, f.node.pending = append([]byte(nil), f.node.data...), nil
	return nil
}

// Size implements vfs.File.
func (f *file) Size() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return int64(len(f.node.data)), f.usable()
}

// ModTime implements vfs.File.
func (f *file) ModTime() (time.Time, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return f.node.modified, f.usable()
}

// SetModTime implements vfs.File.
func (f *file) SetModTime(t time.Time) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.node.modified = t
	return f.usable()
}

// Close implements io.Closer.
func (f *file) Close() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if f.closed {
		return fs.ErrClosed
	}
	f.closed = true
	f.fs.opens--
	return nil
}

func (f *file) usable() error {
	if f.closed {
		return fmt.Errorf("%s: %w", f.name, fs.ErrClosed)
	}
	return f.fs.look()
}
