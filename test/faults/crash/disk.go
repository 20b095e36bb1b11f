//go:build linux && amd64

package crash

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"syscall"
)

// disk records which part of a directory tree would survive a power cut. It promises no more than fsync(2): a sync of
// a file saves its content, and only a sync of its directory saves its name.
type disk struct {
	path string
	// pattern selects the names in path that are on this disk.
	pattern string
	root    *inode
	inodes  map[uint64]*inode
}

// inode is the synced state of a file or directory.
type inode struct {
	// file stays open, so that the kernel does not reuse the inode number.
	file    *os.File
	mode    fs.FileMode
	content []byte
	entries map[string]*inode
	// parent is the directory that was last synced with this inode in it, or nil.
	parent *inode
}

// openDisk starts with all existing files synced.
func openDisk(path, pattern string) (*disk, error) {
	d := &disk{path: path, pattern: pattern, inodes: map[uint64]*inode{}}
	var err error
	if d.root, err = d.lookup(path); err == nil {
		err = d.syncTree(path, d.root, true)
	}
	if err != nil {
		d.close()
		return nil, err
	}
	return d, nil
}

func (d *disk) close() {
	for _, n := range d.inodes {
		n.file.Close()
	}
}

// lookup returns the inode at path. A new one is empty.
func (d *disk) lookup(path string) (*inode, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	number := info.Sys().(*syscall.Stat_t).Ino
	if known := d.inodes[number]; known != nil {
		return known, f.Close()
	}
	d.inodes[number] = &inode{file: f, mode: info.Mode()}
	return d.inodes[number], nil
}

// sync records an fsync of path.
func (d *disk) sync(path string) error {
	n, err := d.lookup(path)
	if err != nil {
		return err
	}
	if n.mode.IsDir() {
		return d.syncEntries(path, n)
	}
	if _, err := n.file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	n.content, err = io.ReadAll(n.file)
	return err
}

func (d *disk) syncEntries(path string, dir *inode) error {
	listed, err := os.ReadDir(path)
	if err != nil {
		return err
	}
	entries := map[string]*inode{}
	for _, e := range listed {
		if selected, _ := filepath.Match(d.pattern, e.Name()); dir == d.root && !selected { // cut reports a bad pattern
			continue
		}
		child, err := d.lookup(filepath.Join(path, e.Name()))
		if errors.Is(err, fs.ErrNotExist) { // another thread has renamed or removed it
			return d.syncEntries(path, dir)
		}
		if err != nil {
			return err
		}
		entries[e.Name()] = child
	}
	for _, child := range entries {
		if child.parent != nil { // a rename never leaves both names
			maps.DeleteFunc(child.parent.entries, func(_ string, n *inode) bool { return n == child })
		}
		child.parent = dir
	}
	dir.entries = entries
	return nil
}

// syncTree syncs all directories from path down, and the files too if contents is set.
func (d *disk) syncTree(path string, n *inode, contents bool) error {
	if !n.mode.IsDir() && !contents {
		return nil
	}
	err := d.sync(path)
	for name, child := range n.entries {
		err = errors.Join(err, d.syncTree(filepath.Join(path, name), child, contents))
	}
	return err
}

// cut replaces the real files by those that survive. The process must have ended.
func (d *disk) cut(lost loss) error {
	if lost == loseContents {
		if err := d.syncTree(d.path, d.root, false); err != nil {
			return err
		}
	}
	names, err := fs.Glob(os.DirFS(d.path), d.pattern)
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(filepath.Join(d.path, name)))
	}
	return errors.Join(err, d.root.write(d.path))
}

func (n *inode) write(path string) error {
	if !n.mode.IsDir() {
		return os.WriteFile(path, n.content, n.mode.Perm())
	}
	err := os.MkdirAll(path, n.mode.Perm())
	for name, child := range n.entries {
		err = errors.Join(err, child.write(filepath.Join(path, name)))
	}
	return err
}
