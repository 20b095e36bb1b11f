package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// boltLockTimeout is how long another process may hold the file's lock before opening fails.
const boltLockTimeout = 2 * time.Second

// Engine is the underlying store: raft-boltdb, or a test's wrapper.
type Engine interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

// Names of the store's directory and files. See docs/internals/formats/raft-store.md.
const (
	DirName      = "raft"
	boltFileName = "raft.db"
)

// openEngine opens the store in dir. Unless create is set, a missing store is an error: a node that restarted with an
// empty one could vote twice in a term.
func openEngine(dir string, create bool) (Engine, error) {
	path := filepath.Join(dir, boltFileName)
	if !create {
		if _, err := os.Stat(path); err != nil {
			return nil, exit.Unusable("mount the volume that has the file, "+exit.OrLeaveStopped,
				"raft store %s is missing: %w", path, err)
		}
	}
	store, err := raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			Timeout:        boltLockTimeout,
			NoFreelistSync: true, // keeps commits fast after a compaction has freed many pages
			FreelistType:   bbolt.FreelistMapType,
		},
	})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, exit.Refused("stop the other process, or give this one another directory",
			"raft store %s is locked by another process", path)
	}
	if errors.Is(err, bolterrors.ErrInvalid) || errors.Is(err, bolterrors.ErrChecksum) {
		return nil, exit.Unusable("replace the disk, "+exit.OrLeaveStopped, "raft store %s is damaged: %w", path, err)
	}
	if err != nil {
		return nil, fmt.Errorf("open raft store %s: %w", path, err)
	}
	return store, nil
}

// Pin identifies a store. The store and the meta file each hold a copy, so a store from another directory is detected.
type Pin struct {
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
		return exit.Refused("run the newer Skiff version that wrote this directory",
			"raft store %s has format %d; this version supports up to %d", path, value[0], Format)
	}
	if !bytes.Equal(value[1:], p.UUID[:]) {
		found, err := fsm.UUIDFromBytes(value[1:])
		if err != nil {
			return exit.Refused(fix, "raft store %s has an invalid store id of %d bytes; the meta file expects %s",
				path, len(value)-1, p.UUID)
		}
		return exit.Refused(fix, "raft store %s has id %s; the meta file expects %s", path, found, p.UUID)
	}
	return nil
}
