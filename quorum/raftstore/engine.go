package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// Kind selects the library that stores Raft's log, term and vote.
type Kind string

// Kinds of store.
const (
	// Bolt is raft-boltdb/v2: the default.
	Bolt Kind = "bolt"
	// WAL is raft-wal. It halves the commit latency, but its authors call it experimental.
	WAL Kind = "wal"
)

// boltLockTimeout is how long another process may hold the file's lock before opening fails.
const boltLockTimeout = 2 * time.Second

// Engine is the underlying store: raft-boltdb, raft-wal, or a test's wrapper.
type Engine interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

// Names of the store's directory and files. See docs/internals/formats/raft-store.md.
const (
	DirName      = "raft"
	boltFileName = "raft.db"
	walDirName   = "wal"
)

// openEngine opens the store in dir. Unless create is set, a missing store is an error: a node that restarted with an
// empty one could vote twice in a term.
func openEngine(kind Kind, dir string, create bool, logger hclog.Logger) (Engine, error) {
	path := enginePath(kind, dir)
	if !create {
		if _, err := os.Stat(path); err != nil {
			return nil, exit.Unusable("mount the volume that has the file, "+exit.OrLeaveStopped,
				"raft store %s is missing: %w", path, err)
		}
	}
	switch kind {
	case Bolt:
		return openBolt(path)
	case WAL:
		return openWAL(path, logger)
	}
	return nil, exit.Refused("set raft.log.store to bolt or wal", "unknown raft.log.store %q", kind)
}

func enginePath(kind Kind, dir string) string {
	if kind == WAL {
		return filepath.Join(dir, walDirName)
	}
	return filepath.Join(dir, boltFileName)
}

// openBolt opens raft-boltdb. NoFreelistSync keeps commits fast after a compaction has freed many pages.
func openBolt(path string) (Engine, error) {
	store, err := raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			Timeout:        boltLockTimeout,
			NoFreelistSync: true,
			FreelistType:   bbolt.FreelistMapType,
		},
	})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, exit.Refused("stop the other process, or give this one another directory", "raft store %s is locked by another process", path)
	}
	if errors.Is(err, bolterrors.ErrInvalid) || errors.Is(err, bolterrors.ErrChecksum) {
		return nil, exit.Unusable("replace the disk, "+exit.OrLeaveStopped, "raft store %s is damaged: %w", path, err)
	}
	if err != nil {
		return nil, fmt.Errorf("open raft store %s: %w", path, err)
	}
	return store, nil
}

func openWAL(path string, logger hclog.Logger) (Engine, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("create raft store %s: %w", path, err)
	}
	meta := &metadb.BoltMetaDB{}
	store, err := wal.Open(path, wal.WithLogger(logger), wal.WithMetaStore(meta))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open raft store %s: %w", path, err), meta.Close())
	}
	return walEngine{WAL: store, meta: meta}, nil
}

// walEngine also closes the meta database, which raft-wal leaves open and locked.
type walEngine struct {
	*wal.WAL
	meta *metadb.BoltMetaDB
}

// Close closes the log and the meta database.
func (e walEngine) Close() error { return errors.Join(e.WAL.Close(), e.meta.Close()) }

// Pin identifies a store. The store and the meta file each hold a copy, so a store from another directory is detected.
type Pin struct {
	Kind   Kind
	UUID   fsm.UUID
	Format byte
}

// Format is the version of the keys that this package adds to a store.
const Format = 1

// pinKey holds the format (one byte) and the uuid (16 bytes) of the store.
var pinKey = []byte("skiff-store")

func (p Pin) write(e Engine) error {
	return e.Set(pinKey, append([]byte{p.Format}, p.UUID[:]...))
}

// check compares p with the pin in the store.
func (p Pin) check(e Engine, path string) error {
	const fix = "mount the directory that belongs to this node, " + exit.OrLeaveStopped
	value, err := e.Get(pinKey)
	if err != nil && !isNotFound(err) {
		return fmt.Errorf("read the id of raft store %s: %w", path, err)
	}
	if len(value) == 0 {
		return exit.Unusable(fix, "raft store %s has no store id; the meta file expects %s", path, p.UUID)
	}
	if value[0] > Format {
		return exit.Refused("run the newer Skiff version that wrote this directory", "raft store %s has format %d; this version supports up to %d", path, value[0], Format)
	}
	if !bytes.Equal(value[1:], p.UUID[:]) {
		found, err := fsm.UUIDFromBytes(value[1:])
		if err != nil {
			return exit.Refused(fix, "raft store %s has an invalid store id of %d bytes; the meta file expects %s", path, len(value)-1, p.UUID)
		}
		return exit.Refused(fix, "raft store %s has id %s; the meta file expects %s", path, found, p.UUID)
	}
	return nil
}
