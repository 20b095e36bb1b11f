package brokerdtest_test

import (
	"errors"
	"strings"
	"sync"

	"github.com/skiffmq/skiff/brokerd/vfs"
)

// badDisk wraps the real file system. It can fail all writes and syncs below one directory.
type badDisk struct {
	vfs.OSFS

	mu sync.Mutex
	// mu guards the following.
	bad string
}

func (b *badDisk) breakBelow(dir string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bad = dir
}

func (b *badDisk) check(name string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bad != "" && strings.HasPrefix(name, b.bad+"/") {
		return errors.New("input/output error")
	}
	return nil
}

// Open implements vfs.FS.
func (b *badDisk) Open(name string, create bool) (vfs.File, error) {
	if err := b.check(name); err != nil {
		return nil, err
	}
	f, err := b.OSFS.Open(name, create)
	return badFile{f, b, name}, err
}

type badFile struct {
	vfs.File
	disk *badDisk
	name string
}

// WriteAt implements vfs.File.
func (f badFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.disk.check(f.name); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, off)
}

// Sync implements vfs.File.
func (f badFile) Sync() error {
	if err := f.disk.check(f.name); err != nil {
		return err
	}
	return f.File.Sync()
}
