// Package raftstore keeps Raft's state on disk: the log, the term, the vote and the snapshots.
//
// [Create] writes a new store. A running node uses [Store] and [Snapshots], which wrap the stores of hashicorp/raft and
// add three guarantees:
//
//   - A vote is written atomically.
//   - No write follows a failed write.
//   - A snapshot is verified before Raft may compact the log behind it.
//
// Tools use [ReadLog] and [ReadDisk], which never write to the directory.
// docs/internals/formats/raft-store.md describes the files.
package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/disk"
)

// Store is Raft's log store and stable store. It wraps an Engine to write votes atomically and to measure latency and
// size.
//
// The first failed write is final: all later writes fail, and the node exits. Retrying would be unsafe, because after a
// failed fsync the next one can succeed although the data is lost.
type Store struct {
	inner   Engine
	vote    vote
	size    logSize
	watch   disk.PathWatch // where the files were at Open
	ops     operations
	fatal   func(error) // called once, with the first failed write
	failed  atomic.Pointer[error]
	latency writeLatency
	writing atomic.Int32
	// OnAppend receives the duration and size of each append. It must not block. Set it before Raft starts.
	OnAppend func(took time.Duration, bytes int)
	// Silence must stop all Raft traffic to peers. It is called before a write error is returned to Raft, so that the
	// node cannot acknowledge data it has not stored. Set it before Raft starts.
	Silence func()
}

var (
	_ raft.LogStore    = (*Store)(nil)
	_ raft.StableStore = (*Store)(nil)
)

// Options are the arguments of Open.
type Options struct {
	// DataDir is the node's data directory.
	DataDir string
	// Pin identifies the store that the directory must contain.
	Pin Pin
	// OnFailure is called once, with the error of the first failed write.
	OnFailure func(error)
	// Wrap lets tests inject disk faults. It may be nil.
	Wrap func(Engine) Engine
}

// Open opens an existing store. It returns an *exit.Error if the store is missing or does not match the pin.
func Open(o Options) (*Store, error) {
	dir := filepath.Join(o.DataDir, DirName)
	inner, err := openEngine(dir, false)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, boltFileName)
	if err := o.Pin.check(inner, path); err != nil {
		return nil, errors.Join(err, inner.Close())
	}
	watch, err := disk.WatchPath(path)
	if err != nil {
		return nil, errors.Join(err, inner.Close())
	}
	if o.Wrap != nil {
		inner = o.Wrap(inner)
	}
	s := newStore(inner, o.OnFailure)
	s.watch = watch
	return s, nil
}

func newStore(inner Engine, fatal func(error)) *Store {
	s := &Store{inner: inner, fatal: fatal, OnAppend: func(time.Duration, int) {}, Silence: func() {}}
	s.vote = vote{
		store:    func(k, v []byte) error { return s.write("the vote", func() error { return inner.Set(k, v) }) },
		retrieve: s.get,
	}
	return s
}

// write runs do, unless an earlier write has failed.
func (s *Store) write(what string, do func() error) error {
	if failed := s.failed.Load(); failed != nil {
		return *failed
	}
	end, start := s.ops.begin("a write of "+what), time.Now()
	s.writing.Add(1)
	err := do()
	s.writing.Add(-1)
	end()
	s.latency.record(time.Since(start), time.Now())
	if err == nil {
		return nil
	}
	err = fmt.Errorf("write %s to the raft store: %w", what, err)
	s.Silence()
	if s.failed.CompareAndSwap(nil, &err) {
		s.fatal(err)
	}
	return err
}

// FirstIndex returns the first index, or 0 if the log is empty.
func (s *Store) FirstIndex() (uint64, error) {
	defer s.ops.begin("a read of the first index")()
	return s.inner.FirstIndex()
}

// LastIndex returns the last index, or 0 if the log is empty.
func (s *Store) LastIndex() (uint64, error) {
	defer s.ops.begin("a read of the last index")()
	return s.inner.LastIndex()
}

// GetLog reads one entry.
func (s *Store) GetLog(index uint64, log *raft.Log) error {
	defer s.ops.begin("a read of an entry")()
	return s.inner.GetLog(index, log)
}

// StoreLog appends one entry.
func (s *Store) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs appends entries and calls OnAppend.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	start := time.Now()
	if err := s.write("entries", func() error { return s.inner.StoreLogs(logs) }); err != nil {
		return err
	}
	s.OnAppend(time.Since(start), s.size.append(logs))
	return nil
}

// deleteMax limits the entries deleted in one write during compaction, because appends wait for that write.
const deleteMax = 4096

// DeleteRange deletes a prefix or a suffix of the log. A prefix is deleted in several writes, oldest first, so a crash
// leaves no gap.
func (s *Store) DeleteRange(first, last uint64) error {
	if newest, err := s.LastIndex(); err != nil || newest <= last {
		return s.deleteRange(first, last)
	}
	for ; last-first >= deleteMax; first += deleteMax {
		if err := s.deleteRange(first, first+deleteMax-1); err != nil {
			return err
		}
	}
	return s.deleteRange(first, last)
}

func (s *Store) deleteRange(first, last uint64) error {
	err := s.write("a truncation", func() error { return s.inner.DeleteRange(first, last) })
	if err == nil {
		s.size.deleteRange(first, last)
	}
	return err
}

// Set writes a value to the stable store. Setting the vote's candidate writes the whole vote.
func (s *Store) Set(key, value []byte) error {
	if bytes.Equal(key, keyLastVoteCand) {
		return s.vote.setCandidate(value)
	}
	return s.write("a stable value", func() error { return s.inner.Set(key, value) })
}

// Get reads a value from the stable store. For a missing key it returns the error "not found", as Raft expects.
func (s *Store) Get(key []byte) ([]byte, error) {
	if bytes.Equal(key, keyLastVoteCand) {
		return s.vote.candidate()
	}
	return s.get(key)
}

func (s *Store) get(key []byte) ([]byte, error) {
	defer s.ops.begin("a read of a stable value")()
	value, err := s.inner.Get(key)
	if isNotFound(err) || (err == nil && value == nil) {
		return nil, errNotFound
	}
	return value, err
}

// SetUint64 writes a number to the stable store. The vote's term is buffered until its candidate is set.
//
// If the write fails, SetUint64 ends the calling goroutine. Raft would panic on the error, and the stack trace would
// hide the disk error with which the node is already exiting.
func (s *Store) SetUint64(key []byte, value uint64) error {
	if bytes.Equal(key, keyLastVoteTerm) {
		s.vote.setTerm(value)
		return nil
	}
	err := s.write("the term", func() error { return s.inner.SetUint64(key, value) })
	if err != nil {
		runtime.Goexit()
	}
	return nil
}

// GetUint64 is like Get for numbers.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	if bytes.Equal(key, keyLastVoteTerm) {
		return s.vote.term()
	}
	if _, err := s.get(key); err != nil {
		return 0, err
	}
	return s.inner.GetUint64(key)
}

// Err returns the error of the first failed write, or nil.
func (s *Store) Err() error {
	if failed := s.failed.Load(); failed != nil {
		return *failed
	}
	return nil
}

// Writing reports whether a write is in progress.
func (s *Store) Writing() bool { return s.writing.Load() > 0 }

// CheckPath returns disk.ErrGone if the store's files were deleted, moved or unmounted since Open.
func (s *Store) CheckPath() error { return s.watch.Check() }

// Close closes the store.
func (s *Store) Close() error { return s.inner.Close() }

// operations tracks the store calls in progress, so that the node can detect a hung disk.
type operations struct {
	mu      sync.Mutex
	last    uint64               // most recent id; guarded by mu
	running map[uint64]Operation // by id, at most one per goroutine; guarded by mu
}

// Operation is a store call in progress.
type Operation struct {
	What  string
	Since time.Time
}

// begin registers an operation. Call end when it returns.
func (o *operations) begin(what string) (end func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.last++
	id := o.last
	if o.running == nil {
		o.running = make(map[uint64]Operation)
	}
	o.running[id] = Operation{What: what, Since: time.Now()}
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.running, id)
	}
}

func (o *operations) oldest() (id uint64, op Operation) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, running := range o.running {
		if id == 0 || i < id {
			id, op = i, running
		}
	}
	return id, op
}

// Oldest returns the longest-running operation and its id. The id is 0 if the store is idle.
func (s *Store) Oldest() (id uint64, op Operation) { return s.ops.oldest() }

// latencyWindow is the length of one window. A slow write is remembered for one to two windows.
const latencyWindow = time.Minute

// writeLatency tracks the slowest write in the current and the previous window.
type writeLatency struct {
	mu       sync.Mutex // guards the following
	rotated  time.Time  // start of the current window
	recent   time.Duration
	previous time.Duration
}

func (p *writeLatency) record(took time.Duration, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rotate(now)
	p.recent = max(p.recent, took)
}

func (p *writeLatency) slowest(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rotate(now)
	return max(p.recent, p.previous)
}

// rotate starts a new window if the current one has ended. The caller holds mu.
func (p *writeLatency) rotate(now time.Time) {
	switch since := now.Sub(p.rotated); {
	case since < latencyWindow:
		return
	case since < 2*latencyWindow:
		p.previous = p.recent
	default:
		p.previous = 0
	}
	p.rotated, p.recent = now, 0
}

// SlowestWrite returns the duration of the slowest write in the last one to two minutes.
func (s *Store) SlowestWrite() time.Duration { return s.latency.slowest(time.Now()) }
