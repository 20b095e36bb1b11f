package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm/disk"
)

// Store stands between Raft and its store. It measures every append, counts the bytes of the log, writes a vote as
// one value, and treats a failed write as the end: after a failed fsync the next one may falsely succeed, so nothing
// is written any more and the process stops.
type Store struct {
	inner  Engine
	vote   vote
	size   logSize
	place  disk.PathWatch // where the files were at Open
	ops    operations
	fatal  func(error) // called once, with the first failed write
	failed atomic.Pointer[error]
	// latency of the writes, and how many run.
	latency writeLatency
	writing atomic.Int32
	// OnAppend is told what each append took, and its bytes.
	OnAppend func(took time.Duration, bytes int)
	// Silence ends what this node sends to its peers. It is called before Raft learns of the first failed write.
	Silence func()
}

var (
	_ raft.MonotonicLogStore = (*Store)(nil)
	_ raft.LogStore          = (*Store)(nil)
	_ raft.StableStore       = (*Store)(nil)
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
	Wrap   func(Engine) Engine
	Logger hclog.Logger
}

// Open opens an existing store. It returns an *exit.Error if the store is missing or does not match the pin.
func Open(o Options) (*Store, error) {
	dir := filepath.Join(o.DataDir, DirName)
	inner, err := openEngine(o.Pin.Kind, dir, false, o.Logger)
	if err != nil {
		return nil, err
	}
	path := enginePath(o.Pin.Kind, dir)
	if err := o.Pin.check(inner, path); err != nil {
		return nil, errors.Join(err, inner.Close())
	}
	place, err := disk.WatchPath(path)
	if err != nil {
		return nil, errors.Join(err, inner.Close())
	}
	if o.Wrap != nil {
		inner = o.Wrap(inner)
	}
	s := newStore(inner, o.OnFailure)
	s.place = place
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

// write runs one write of the store, unless one failed before.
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

// IsMonotonic tells whether the store can hold a log with a gap; raft-wal cannot.
func (s *Store) IsMonotonic() bool {
	monotonic, ok := s.inner.(raft.MonotonicLogStore)
	return ok && monotonic.IsMonotonic()
}

// FirstIndex of the log, 0 if it is empty.
func (s *Store) FirstIndex() (uint64, error) {
	defer s.ops.begin("a read of the first index")()
	return s.inner.FirstIndex()
}

// LastIndex of the log, 0 if it is empty.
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

// StoreLogs appends entries and measures it.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	start := time.Now()
	if err := s.write("entries", func() error { return s.inner.StoreLogs(logs) }); err != nil {
		return err
	}
	s.OnAppend(time.Since(start), s.size.append(logs))
	return nil
}

// deleteMax bounds the entries that one write removes when the log is compacted. Appends wait for it.
const deleteMax = 4096

// DeleteRange removes entries from either end of the log. A compaction takes several writes, the oldest entries first:
// after each the log is whole, and what is left is removed by the next one.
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

// Set writes a stable value; the candidate of a vote completes the vote.
func (s *Store) Set(key, value []byte) error {
	if bytes.Equal(key, keyLastVoteCand) {
		return s.vote.setCandidate(value)
	}
	return s.write("a stable value", func() error { return s.inner.Set(key, value) })
}

// Get reads a stable value. Absence is an error that reads exactly "not found".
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

// SetUint64 writes a stable number; the term of a vote waits for its candidate. Raft panics if it cannot save its
// current term, and a panic would bury the one line that the operator needs: the goroutine ends here instead, with
// its deferred answers given, while the process stops with that line.
func (s *Store) SetUint64(key []byte, value uint64) error {
	if bytes.Equal(key, keyLastVoteTerm) {
		s.vote.setTerm(value)
		return nil
	}
	err := s.write("a stable number", func() error { return s.inner.SetUint64(key, value) })
	if err != nil {
		runtime.Goexit()
	}
	return nil
}

// GetUint64 reads a stable number. Absence is an error that reads exactly "not found".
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

// CheckPlace returns disk.ErrGone if the store's files were deleted, moved or unmounted since Open.
func (s *Store) CheckPlace() error { return s.place.Check() }

// Close closes the store.
func (s *Store) Close() error { return s.inner.Close() }
