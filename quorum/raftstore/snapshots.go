package raftstore

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// snapshotsKept is how many snapshots stay on disk: the newest, and one to fall back to.
const snapshotsKept = 2

// Snapshots wraps Raft's file snapshot store and verifies each snapshot while it is written. Otherwise Raft could
// compact the log behind a snapshot that cannot be loaded.
type Snapshots struct {
	raft.SnapshotStore
	// Completed, if set, is called after a snapshot is on disk and before Raft uses it. An error is passed to Raft, but
	// the files stay.
	Completed func(index, term uint64) error
	// OnConfiguration, if set, receives the configuration of each completed snapshot.
	OnConfiguration func(index uint64, configuration raft.Configuration)

	dir string // has a subdirectory for each snapshot
}

// OpenSnapshots opens the snapshots in a data directory.
func OpenSnapshots(dataDir string, logger hclog.Logger) (*Snapshots, error) {
	dir := filepath.Join(dataDir, DirName)
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, logger)
	if err != nil {
		return nil, fmt.Errorf("open snapshots in %s: %w", dir, err)
	}
	return &Snapshots{SnapshotStore: files, dir: filepath.Join(dir, "snapshots")}, nil
}

// Create returns a sink that verifies the snapshot.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	inner, err := s.SnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}
	// hashicorp/raft has created both files now. It will sync them and the parent directory, but not the directory that
	// holds their names. After a power cut, that could be empty although the log has been compacted.
	if err := disk.SyncDir(filepath.Join(s.dir, inner.ID()+".tmp")); err != nil {
		return nil, errors.Join(err, inner.Cancel())
	}
	sink := &verifyingSink{inner: inner, verifier: fsm.NewSnapshotVerifier()}
	sink.completed = func() error {
		if s.OnConfiguration != nil {
			s.OnConfiguration(configurationIndex, configuration)
		}
		if s.Completed == nil {
			return nil
		}
		return s.Completed(index, term)
	}
	return sink, nil
}

// verifyingSink verifies a snapshot while it is written. Raft may close a sink twice, and compacts the log if the
// second Close succeeds. Every Close therefore returns the first error.
type verifyingSink struct {
	inner     raft.SnapshotSink
	verifier  *fsm.SnapshotVerifier
	completed func() error // see Snapshots.Completed

	mu       sync.Mutex // Raft may call Close and Cancel from different goroutines
	err      error      // the first error; guarded by mu
	finished bool       // Close or Cancel has run; guarded by mu
}

var _ raft.SnapshotSink = (*verifyingSink)(nil)

// ID implements raft.SnapshotSink.
func (s *verifyingSink) ID() string { return s.inner.ID() }

var errSinkClosed = errors.New("the snapshot is already complete or cancelled")

// Write verifies p and writes it. All writes fail after the first error.
func (s *verifyingSink) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return 0, s.err
	}
	if s.finished {
		return 0, errSinkClosed
	}
	if _, err := s.verifier.Write(p); err != nil {
		s.err = fmt.Errorf("verify the snapshot: %w", err)
		return 0, s.err
	}
	n, err := s.inner.Write(p)
	if err == nil && n < len(p) {
		err = io.ErrShortWrite
	}
	if err != nil {
		s.err = err
	}
	return n, err
}

// Close completes a valid snapshot and cancels an invalid one.
func (s *verifyingSink) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.finished {
		return s.err
	}
	s.finished = true
	if s.err != nil {
		s.err = errors.Join(s.err, s.inner.Cancel())
		return s.err
	}
	s.err = s.complete()
	return s.err
}

// complete finishes the verification and closes the inner sink. It does I/O with mu held, which blocks only another
// Close or Cancel.
func (s *verifyingSink) complete() error {
	if err := s.verifier.Close(); err != nil {
		return errors.Join(fmt.Errorf("verify the snapshot: %w", err), s.inner.Cancel())
	}
	if err := s.inner.Close(); err != nil {
		return err
	}
	if s.completed != nil {
		return s.completed()
	}
	return nil
}

// Cancel discards the snapshot. It does nothing after Close.
func (s *verifyingSink) Cancel() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.finished {
		return nil
	}
	s.finished = true
	if s.err == nil {
		s.err = errSinkClosed
	}
	return s.inner.Cancel()
}
