package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
)

// minOpenFiles is the smallest budget: enough for a read, a write and an
// index at once.
const minOpenFiles = 8

// regionsPart is the fraction (1/n) of a budget that limits its open regions (I20). Each holds a file open for as long
// as its consumer does not read.
const regionsPart = 2

// FileBudget limits the number of open files of all logs that share it. Kafka keeps every segment open and needs a very
// high file limit. Here files are opened on demand and idle ones are closed. A file in use is never closed, so calls in
// progress can exceed the limit.
type FileBudget struct {
	limit int
	// regions counts the open regions.
	regions atomic.Int64

	// mu guards the following fields. While it is held, a handle's lock may only be acquired with TryLock.
	mu sync.Mutex
	// open lists the handles with an open file. clock is the hand of the CLOCK eviction algorithm, which approximates
	// LRU without locking mu on every read.
	open  []*Handle
	clock int
}

// NewFileBudget returns a budget of limit open files. 0 means half of ProcessFileLimit, which leaves the rest for
// sockets.
func NewFileBudget(limit int) *FileBudget {
	if limit <= 0 {
		limit = ProcessFileLimit() / 2
	}
	return &FileBudget{limit: max(limit, minOpenFiles)}
}

// Open returns how many files are open now.
func (b *FileBudget) Open() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.open)
}

// admit adds a handle whose file was just opened, and closes idle files until the limit is met.
//
// It skips a handle whose lock is held, and gives up after two rounds. Waiting for a free slot could deadlock, because
// a read holds its segment open while it opens the index.
func (b *FileBudget) admit(h *Handle) {
	b.mu.Lock()
	h.slot = len(b.open)
	b.open = append(b.open, h)
	var evicted []evictedFile
	// Two rounds are enough: the first clears the used flags, and the second evicts.
	for tries := 2 * len(b.open); len(b.open) > b.limit && tries > 0; tries-- {
		b.clock = (b.clock + 1) % len(b.open)
		victim := b.open[b.clock]
		if victim == h {
			continue
		}
		if file := victim.evict(); file != nil {
			b.remove(victim)
			evicted = append(evicted, evictedFile{victim, file})
		}
	}
	b.mu.Unlock()
	for _, e := range evicted {
		e.close()
	}
}

// evictedFile is a file taken from its handle and not closed yet.
type evictedFile struct {
	from *Handle
	file File
}

// close closes the file. It runs without the budget's lock, because closing can block on the disk.
func (e evictedFile) close() {
	if err := e.file.Close(); err != nil {
		e.from.mu.Lock()
		e.from.err = fmt.Errorf("close %s: %w", e.from.name, err)
		e.from.mu.Unlock()
	}
}

// forget removes a handle whose file is being closed.
func (b *FileBudget) forget(h *Handle) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if h.slot >= 0 {
		b.remove(h)
	}
}

func (b *FileBudget) remove(h *Handle) {
	last := len(b.open) - 1
	b.open[h.slot] = b.open[last]
	b.open[h.slot].slot = h.slot
	b.open = b.open[:last]
	h.slot = -1
}

// Handle is a file that is opened on demand and may be closed while it is idle.
//
//	          Acquire              Release
//	closed ------------> in use <-----------> idle
//	   ^                           Acquire      |
//	   +---------------- evict -----------------+
//
// Drop is final in every state. A dropped handle must not reopen its file, because after a truncation or compaction the
// same name can belong to a different segment.
type Handle struct {
	fs     FS
	budget *FileBudget
	name   string

	// slot is the index in budget.open, or -1. budget.mu guards it.
	slot int

	// mu guards the following; no I/O happens under it.
	mu sync.Mutex
	// create is true if the file must be created when it is first opened.
	create  bool
	file    File
	refs    int
	used    bool
	dropped bool
	// err is the error from closing an evicted file. Writes may have been lost, so Acquire returns it from then on.
	err error
}

// NewHandle returns a closed handle. If create is true, the first Acquire creates a missing file.
func NewHandle(fsys FS, budget *FileBudget, name string, create bool) *Handle {
	return &Handle{fs: fsys, budget: budget, name: name, create: create, slot: -1}
}

// Name returns the path of the file.
func (h *Handle) Name() string { return h.name }

// ReserveRegion reports whether the budget allows one more open region. ReleaseRegion must then follow.
func (h *Handle) ReserveRegion() bool {
	if h.budget.regions.Add(1) > int64(h.budget.limit/regionsPart) {
		h.ReleaseRegion()
		return false
	}
	return true
}

// ReleaseRegion ends a reservation of ReserveRegion.
func (h *Handle) ReleaseRegion() { h.budget.regions.Add(-1) }

// Missing reports whether the file has not been created yet.
func (h *Handle) Missing() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.create
}

// Acquire returns the open file; Release must follow.
func (h *Handle) Acquire() (File, error) {
	h.mu.Lock()
	if file, err := h.acquireLocked(); file != nil || err != nil {
		h.mu.Unlock()
		return file, err
	}
	create := h.create
	h.mu.Unlock()
	opened, err := h.fs.Open(h.name, create)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", h.name, err)
	}
	return h.install(opened)
}

// With runs use on the open file.
func (h *Handle) With(use func(File) error) error {
	file, err := h.Acquire()
	if err != nil {
		return err
	}
	defer h.Release()
	return use(file)
}

// acquireLocked returns the file and adds a reference. It returns nil if the file is not open.
func (h *Handle) acquireLocked() (File, error) {
	if h.dropped {
		return nil, fmt.Errorf("%s: %w", h.name, fs.ErrClosed)
	}
	if h.err != nil {
		return nil, h.err
	}
	if h.file != nil {
		h.refs++
		h.used = true
	}
	return h.file, nil
}

// install stores a newly opened file. If another goroutine was faster, it closes opened and returns the other file.
func (h *Handle) install(opened File) (File, error) {
	h.mu.Lock()
	file, err := h.acquireLocked()
	if file != nil || err != nil {
		h.mu.Unlock()
		return file, errors.Join(err, opened.Close())
	}
	h.file, h.create = opened, false
	file, err = h.acquireLocked()
	h.mu.Unlock()
	h.budget.admit(h)
	return file, err
}

// Release ends a use of the file. If the segment was deleted in the meantime, the last user closes it. Retention
// therefore needs no delay like Kafka's file.delete.delay.ms.
func (h *Handle) Release() {
	h.mu.Lock()
	h.refs--
	var last File
	if h.dropped && h.refs == 0 {
		last, h.file = h.file, nil
	}
	h.mu.Unlock()
	if last != nil {
		h.budget.forget(h)
		// The file was deleted or has been flushed, so a close error cannot lose data.
		_ = last.Close()
	}
}

// evict detaches and returns the file. It returns nil if the file is in use or was used since the last call.
func (h *Handle) evict() File {
	if !h.mu.TryLock() {
		return nil
	}
	defer h.mu.Unlock()
	if h.refs > 0 || h.used {
		h.used = false
		return nil
	}
	file := h.file
	h.file = nil
	return file
}

// Drop closes the handle permanently. If the file is in use, the last Release closes it.
func (h *Handle) Drop() error {
	h.mu.Lock()
	h.dropped = true
	var file File
	if h.refs == 0 {
		file, h.file = h.file, nil
	}
	h.mu.Unlock()
	if file == nil {
		return nil
	}
	h.budget.forget(h)
	return file.Close()
}
