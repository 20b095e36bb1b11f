package partlogtest

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/skiffmq/skiff/brokerd/vfs"
)

// ErrPowerCut is what every operation returns once the power is off.
var ErrPowerCut = errors.New("partlogtest: power cut")

// sector is the size of the unit that a disk writes.
const sector = 512

// Op describes a modifying operation for Hook.
type Op struct {
	// Kind is one of create, write, truncate, sync, rename, remove, syncdir,
	// mkdir.
	Kind string
	Name string
}

// CrashFS is an in-memory file system with a write cache. File data becomes durable at File.Sync, and directory entries
// at SyncDir. A power cut keeps a prefix of the unsynced changes of each file and directory, and may tear the last
// write that it keeps.
type CrashFS struct {
	mu    sync.Mutex
	dirs  map[string]*directory
	ops   int
	limit int
	off   bool
	hook  func(Op) error
	clock func() time.Time
	opens int
}

// directory holds the current and the durable entries of a directory.
type directory struct {
	names   map[string]*inode
	durable map[string]*inode
	// pending are changes of names since the last SyncDir, oldest first.
	pending []func(names map[string]*inode)
	// made is true if the directory's own entry is durable.
	made bool
}

// inode holds the current and the durable content of a file.
type inode struct {
	data    []byte
	durable []byte
	// pending are writes and truncations since the last Sync, oldest first.
	pending []change
	// modified is when it was last written.
	modified time.Time
}

// change is a write at an offset. If data is nil, it truncates the file at that offset.
type change struct {
	at   int64
	data []byte
}

var _ vfs.FS = (*CrashFS)(nil)

// New returns an empty disk.
func New() *CrashFS {
	return &CrashFS{dirs: map[string]*directory{}, limit: -1, clock: time.Now}
}

// SetClock sets the clock for modification times.
func (c *CrashFS) SetClock(clock func() time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock = clock
}

// CutAfter turns the power off before the n-th change from now on (0: before
// the next).
func (c *CrashFS) CutAfter(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = c.ops + n
}

// Hook installs a function that runs before every change. If it returns an error, the change fails with that error. A
// failed write still writes half of its bytes.
func (c *CrashFS) Hook(hook func(Op) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hook = hook
}

// Ops returns the number of changes so far.
func (c *CrashFS) Ops() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ops
}

// OpenFiles returns the number of open files.
func (c *CrashFS) OpenFiles() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.opens
}

// Kill simulates a process crash and returns the file system for the next process. Unsynced data is still there, and is
// still unsynced. c is unusable afterwards.
func (c *CrashFS) Kill() *CrashFS {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := New()
	next.dirs, c.dirs = c.dirs, nil
	next.clock = c.clock
	c.off = true
	return next
}

// PowerCut returns the disk after a power cut that loses all unsynced changes.
func (c *CrashFS) PowerCut() *CrashFS {
	return c.after(func(int) int { return 0 }, func(n *inode) []byte { return slices.Clone(n.durable) })
}

// TornPowerCut returns the disk after a power cut that loses a random part of the unsynced changes. The last surviving
// write is torn.
func (c *CrashFS) TornPowerCut(rnd *rand.Rand) *CrashFS {
	return c.after(func(n int) int { return rnd.IntN(n + 1) }, func(n *inode) []byte { return n.tornPrefix(rnd) })
}

// ScatteredPowerCut returns the disk after a power cut that keeps a random subset of the sectors of the unsynced
// writes. The other sectors have their old content.
func (c *CrashFS) ScatteredPowerCut(rnd *rand.Rand) *CrashFS {
	return c.after(func(n int) int { return rnd.IntN(n + 1) }, func(n *inode) []byte { return n.someSectors(rnd) })
}

// after returns the disk after a power cut. If a directory has n pending changes, the first keep(n) survive. content
// returns what is left of a file.
func (c *CrashFS) after(keep func(n int) int, content func(*inode) []byte) *CrashFS {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := New()
	next.clock = c.clock
	moved := map[*inode]*inode{}
	// Sort, so that the same seed gives the same result.
	for _, path := range slices.Sorted(maps.Keys(c.dirs)) {
		d := c.dirs[path]
		kept := keep(len(d.pending) + 1)
		if !d.made && kept == 0 {
			continue
		}
		names := clone(d.durable)
		for _, change := range d.pending[:min(kept, len(d.pending))] {
			change(names)
		}
		fresh := &directory{names: map[string]*inode{}, made: true}
		for _, name := range slices.Sorted(maps.Keys(names)) {
			node := names[name]
			if moved[node] == nil {
				data := content(node)
				moved[node] = &inode{data: data, durable: slices.Clone(data), modified: node.modified}
			}
			fresh.names[name] = moved[node]
		}
		fresh.durable = clone(fresh.names)
		next.dirs[path] = fresh
	}
	return next
}

func (n *inode) tornPrefix(rnd *rand.Rand) []byte {
	data := slices.Clone(n.durable)
	kept := rnd.IntN(len(n.pending) + 1)
	for i, change := range n.pending[:kept] {
		if i == kept-1 && len(change.data) > 0 {
			change.data = torn(change.data, rnd)
		}
		data = change.apply(data)
	}
	return data
}

func (n *inode) someSectors(rnd *rand.Rand) []byte {
	data := slices.Clone(n.durable)
	for _, ch := range n.pending {
		if ch.data == nil && rnd.IntN(2) == 0 {
			data = ch.apply(data)
		}
		for at, rest := ch.at, ch.data; len(rest) > 0; {
			size := min(int64(len(rest)), sector-at%sector)
			if rnd.IntN(2) == 0 {
				data = change{at, rest[:size]}.apply(data)
			}
			at, rest = at+size, rest[size:]
		}
	}
	return data
}

// torn simulates an interrupted write: the data is shortened or partly replaced with zeros.
func torn(data []byte, rnd *rand.Rand) []byte {
	data = append([]byte(nil), data...)
	switch rnd.IntN(3) {
	case 0:
		return data[:rnd.IntN(len(data)+1)]
	case 1:
		at := rnd.IntN(len(data)) / sector * sector
		clear(data[at:min(at+sector, len(data))])
	case 2:
		clear(data[rnd.IntN(len(data)):])
	}
	return data
}

func (ch change) apply(data []byte) []byte {
	end := ch.at + int64(len(ch.data))
	if ch.data == nil {
		if ch.at <= int64(len(data)) {
			return data[:ch.at]
		}
		end = ch.at
	}
	for int64(len(data)) < end {
		data = append(data, make([]byte, end-int64(len(data)))...)
	}
	copy(data[ch.at:], ch.data)
	return data
}

func clone(names map[string]*inode) map[string]*inode {
	out := make(map[string]*inode, len(names))
	for name, node := range names {
		out[name] = node
	}
	return out
}

// begin counts a change and returns an error if it must fail. c.mu must be held.
func (c *CrashFS) begin(kind, name string) error {
	if c.off || c.limit >= 0 && c.ops >= c.limit {
		c.off = true
		return fmt.Errorf("%s %s: %w", kind, name, ErrPowerCut)
	}
	c.ops++
	if c.hook != nil {
		if err := c.hook(Op{kind, name}); err != nil {
			return fmt.Errorf("%s %s: %w", kind, name, err)
		}
	}
	return nil
}

// look returns ErrPowerCut if the power is off. c.mu must be held.
func (c *CrashFS) look() error {
	if c.off {
		return ErrPowerCut
	}
	return nil
}

func (c *CrashFS) directoryOf(name string) (*directory, string, error) {
	d := c.dirs[filepath.Dir(name)]
	if d == nil {
		return nil, "", fmt.Errorf("%s: %w", name, fs.ErrNotExist)
	}
	return d, filepath.Base(name), nil
}

// change modifies the directory's entries. The change becomes durable at the next SyncDir.
func (d *directory) change(change func(names map[string]*inode)) {
	change(d.names)
	d.pending = append(d.pending, change)
}

// MkdirAll implements vfs.FS.
func (c *CrashFS) MkdirAll(dir string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dirs[dir] != nil {
		return c.look()
	}
	if err := c.begin("mkdir", dir); err != nil {
		return err
	}
	c.dirs[dir] = &directory{names: map[string]*inode{}, durable: map[string]*inode{}}
	return nil
}

// ReadDir implements vfs.FS.
func (c *CrashFS) ReadDir(dir string) ([]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.dirs[dir]
	if d == nil {
		return nil, fmt.Errorf("%s: %w", dir, fs.ErrNotExist)
	}
	return slices.Sorted(maps.Keys(d.names)), c.look()
}

// Open implements vfs.FS.
func (c *CrashFS) Open(name string, create bool) (vfs.File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d, base, err := c.directoryOf(name)
	if err != nil {
		return nil, err
	}
	node := d.names[base]
	switch {
	case node == nil && !create:
		return nil, errors.Join(fmt.Errorf("%s: %w", name, fs.ErrNotExist), c.look())
	case node == nil:
		if err := c.begin("create", name); err != nil {
			return nil, err
		}
		node = &inode{}
		d.change(func(names map[string]*inode) { names[base] = node })
	case c.off:
		return nil, ErrPowerCut
	}
	c.opens++
	return &file{fs: c, name: name, node: node}, nil
}

// Rename implements vfs.FS.
func (c *CrashFS) Rename(oldName, newName string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if filepath.Dir(oldName) != filepath.Dir(newName) {
		return errors.New("partlogtest: rename across directories")
	}
	d, from, err := c.directoryOf(oldName)
	if err != nil {
		return err
	}
	node := d.names[from]
	if node == nil {
		return fmt.Errorf("%s: %w", oldName, fs.ErrNotExist)
	}
	if err := c.begin("rename", newName); err != nil {
		return err
	}
	to := filepath.Base(newName)
	d.change(func(names map[string]*inode) {
		delete(names, from)
		names[to] = node
	})
	return nil
}

// Remove implements vfs.FS.
func (c *CrashFS) Remove(name string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	d, base, err := c.directoryOf(name)
	if err != nil {
		return err
	}
	if d.names[base] == nil {
		return fmt.Errorf("%s: %w", name, fs.ErrNotExist)
	}
	if err := c.begin("remove", name); err != nil {
		return err
	}
	d.change(func(names map[string]*inode) { delete(names, base) })
	return nil
}

// RemoveAll removes a directory and its contents.
func (c *CrashFS) RemoveAll(dir string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.begin("remove", dir); err != nil {
		return err
	}
	delete(c.dirs, dir)
	return nil
}

// SyncDir implements vfs.FS. Syncing a directory's parent makes the
// directory itself durable.
func (c *CrashFS) SyncDir(dir string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.begin("syncdir", dir); err != nil {
		return err
	}
	for path, d := range c.dirs {
		if filepath.Dir(path) == dir {
			d.made = true
		}
	}
	if d := c.dirs[dir]; d != nil {
		d.durable, d.pending = clone(d.names), nil
	}
	return nil
}
