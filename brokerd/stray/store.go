// Package stray keeps replicas that are no longer assigned to a broker. This happens when a topic is deleted, a
// partition is reassigned, or a restored snapshot does not contain the topic.
//
// Instead of deleting such a replica, the broker moves it to stray/ and saves the topic's name and configs with it. The
// replica can be moved back, for example to undelete the topic. It is purged when it is old or the disk is nearly full.
// Callers must purge only if the metadata is trusted (I22).
//
// The same directory holds tails: the records that a follower has cut off its log. A tail is never moved back, but an
// operator can print it.
//
// Every step is atomic, so after a crash a replica is complete in one of the two directories. For the same reason a
// Store is safe for concurrent use, even by two processes: if both rename the same replica, one of them finds it gone.
//
// docs/internals/formats/stray.md describes the names and files.
package stray

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// Stray is a replica in stray/.
type Stray struct {
	Name
	Topic Topic
	// Since is when the replica became a stray.
	Since time.Time
	// Counted is the start of its age for Policy.Age: Since, or the time of the last ResetAges.
	Counted time.Time
}

// Removal describes the removal of a replica from the broker.
type Removal struct {
	// Lineage and Offset are the position of the metadata in which the replica is no longer assigned.
	Lineage fsm.LineageID
	Offset  int64
	// At is the current time.
	At time.Time
	// Topic is saved with the stray.
	Topic Topic
}

// operations are the file system calls that tests replace, to simulate crashes and concurrent changes.
type operations struct {
	readDir   func(dir string) ([]fs.DirEntry, error)
	writeFile func(path string, data []byte, perm fs.FileMode) error
	chtimes   func(path string, access, change time.Time) error
	rename    func(from, to string) error
	syncDir   func(dir string) error
	remove    func(path string) error
	removeAll func(path string) error
}

var onDisk = operations{
	readDir: os.ReadDir, writeFile: disk.WriteFileAtomic, chtimes: os.Chtimes, rename: os.Rename,
	syncDir: disk.SyncDir, remove: os.Remove, removeAll: os.RemoveAll,
}

// Store manages the strays of one log directory.
type Store struct {
	dataDir string
	logger  hclog.Logger
	do      operations
	// measured is the cache of Bytes.
	measured atomic.Pointer[measured]

	// mu guards the following.
	mu sync.Mutex
	// known caches the strays of each partition, oldest first. It can have too many, because another process may purge.
	// It must not have too few: MoveBack would miss a log.
	known map[fsm.PartitionID][]Name
	// changes is the result of Changes.
	changes uint64
	// topics caches the info files by directory name.
	topics map[string]info
}

// Open opens the store in dataDir. It creates partitions/ and stray/ if they are missing.
func Open(dataDir string, logger hclog.Logger) (*Store, error) {
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	s := &Store{dataDir: dataDir, logger: logger, do: onDisk, topics: map[string]info{}}
	for _, dir := range []string{PartitionsDir, Dir} {
		if err := disk.MkdirAll(filepath.Join(dataDir, dir)); err != nil {
			return nil, fmt.Errorf("make data directory: %w", err)
		}
	}
	_, err := s.names()
	return s, err
}

// PartitionDir returns the directory of an assigned replica.
func (s *Store) PartitionDir(id fsm.PartitionID) string {
	return filepath.Join(s.dataDir, PartitionsDir, PartitionName(id))
}

func (s *Store) path(name string) string { return filepath.Join(s.dataDir, Dir, name) }

// Partitions lists the replicas in the partitions directory. It ignores entries with other names.
func (s *Store) Partitions() ([]fsm.PartitionID, error) {
	entries, err := os.ReadDir(filepath.Join(s.dataDir, PartitionsDir))
	if err != nil {
		return nil, fmt.Errorf("list replicas: %w", err)
	}
	var ids []fsm.PartitionID
	for _, e := range entries {
		if id, err := ParsePartitionName(e.Name()); err == nil && e.IsDir() {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// names lists the strays, oldest first, and refreshes s.known.
func (s *Store) names() ([]Name, error) {
	before := s.Changes()
	entries, err := s.do.readDir(filepath.Join(s.dataDir, Dir))
	if err != nil {
		return nil, fmt.Errorf("list strays: %w", err)
	}
	var list []Name
	for _, e := range entries {
		if n, err := ParseName(e.Name()); err == nil && e.IsDir() {
			list = append(list, n)
		}
	}
	slices.SortFunc(list, Name.Compare)
	known := map[fsm.PartitionID][]Name{}
	for _, n := range list {
		known[n.ID] = append(known[n.ID], n)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changes != before {
		return list, nil // s.known may be newer than this listing
	}
	if !maps.EqualFunc(s.known, known, slices.Equal) {
		s.changes++ // changed by another process
	}
	s.known = known
	return list, nil
}

// List returns all strays, oldest first.
func (s *Store) List() ([]Stray, error) {
	names, err := s.names()
	if err != nil {
		return nil, err
	}
	list := make([]Stray, 0, len(names))
	for _, n := range names {
		st, err := s.describe(n)
		if errors.Is(err, fs.ErrNotExist) {
			continue // taken back or purged meanwhile
		}
		if err != nil {
			return nil, err
		}
		list = append(list, st)
	}
	return list, nil
}

func (s *Store) describe(n Name) (Stray, error) {
	dir, err := os.Stat(s.path(n.String()))
	if err != nil {
		return Stray{}, fmt.Errorf("stat stray replica: %w", err)
	}
	st := Stray{Name: n, Since: dir.ModTime(), Counted: dir.ModTime()}
	if i, ok := s.infoOf(n); ok {
		st.Topic, st.Since = i.topic, i.since
	}
	return st, nil
}

// infoOf returns a stray's info, or false if the file is missing or invalid.
func (s *Store) infoOf(n Name) (info, bool) {
	name := n.String()
	s.mu.Lock()
	i, ok := s.topics[name]
	s.mu.Unlock()
	if ok {
		return i, true
	}
	file, err := disk.ReadFile(filepath.Join(s.path(name), infoFile), infoBytesMax)
	if err == nil {
		i, err = decodeInfo(file)
	}
	if err == nil && i.name != n {
		err = fmt.Errorf("the info file belongs to %s", i.name)
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			s.logger.Warn("could not read the topic info of a stray replica", "stray", name, "error", err)
		}
		return info{}, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.topics[name] = i
	return i, true
}

// Changes returns a counter that increases when strays are added or removed. Changes by another process count at the
// next directory listing.
func (s *Store) Changes() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changes
}

// Any reports whether the store has strays, without reading the directory.
func (s *Store) Any() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.known) > 0
}

// Inspect returns the offsets and epochs of a stray's log without opening it.
func (s *Store) Inspect(n Name) (partlog.Summary, error) {
	return partlog.Inspect(vfs.OSFS{}, s.path(n.String()))
}

// note records that this process has added or removed a stray. A listing may have seen that already.
func (s *Store) note(n Name, exists bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes++
	names := slices.DeleteFunc(s.known[n.ID], func(other Name) bool { return other == n })
	if exists {
		names = append(names, n)
		slices.SortFunc(names, Name.Compare)
	}
	if s.known[n.ID] = names; len(names) == 0 {
		delete(s.known, n.ID)
	}
}

// renameAndSync renames a replica and syncs both parent directories.
func (s *Store) renameAndSync(from, to string) error {
	if err := s.do.rename(from, to); err != nil {
		return fmt.Errorf("rename replica: %w", err)
	}
	for _, dir := range []string{filepath.Dir(to), filepath.Dir(from)} {
		if err := s.do.syncDir(dir); err != nil {
			return fmt.Errorf("rename replica: %w", err)
		}
	}
	return nil
}

// measured caches the sizes of the strays, which never change. Once stored, it is read-only.
type measured struct {
	// changes is the result of Store.Changes before the strays were listed.
	changes uint64
	sizes   map[Name]int64
	sum     int64
}

// Bytes returns the size of the logs of all strays. It reads the disk only if the strays have changed.
func (s *Store) Bytes() (int64, error) {
	was, now := s.measured.Load(), &measured{changes: s.Changes(), sizes: map[Name]int64{}}
	if was == nil {
		was = &measured{}
	} else if was.changes == now.changes {
		return was.sum, nil
	}
	names, err := s.names()
	if err != nil {
		return 0, err
	}
	for _, n := range names {
		size, ok := was.sizes[n]
		if !ok {
			summary, err := s.Inspect(n)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				s.logger.Warn("could not measure a stray replica", "stray", n, "error", err)
			}
			size = summary.SizeBytes
		}
		now.sizes[n] = size
		now.sum += size
	}
	s.measured.Store(now)
	return now.sum, nil
}

// Device returns the device number of the file system that contains dir, or "" if it cannot be read.
func Device(dir string) string {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return ""
	}
	return strconv.FormatUint(uint64(st.Dev), 10) //nolint:gosec,unconvert // the type differs between systems
}

const (
	// AgesFile is in the log directory. It holds the lineage of the last completed [Store.ResetAges].
	AgesFile   = "stray-ages"
	agesMagic  = "SBSA"
	agesFormat = 1
)

// ResetAges resets the age of all strays, unless it has done so for this lineage before. It is called when a restore is
// confirmed, so that operators have the full retention time to recover them. It can be repeated after a crash.
func (s *Store) ResetAges(lineage fsm.LineageID, now time.Time) error {
	path := filepath.Join(s.dataDir, AgesFile)
	want, err := disk.Seal(agesMagic, agesFormat, []byte(lineage.String()))
	if err != nil {
		return err
	}
	// An unreadable file counts as missing, because a second reset only keeps the strays longer.
	if have, err := disk.ReadFile(path, int64(len(want))); err == nil && bytes.Equal(have, want) {
		return nil
	}
	names, err := s.names()
	if err != nil {
		return err
	}
	// All changes precede the syncs, so that the file system can commit them together.
	touch := func(dir string) error { return s.do.chtimes(dir, now, now) }
	for _, step := range []func(string) error{touch, s.do.syncDir} {
		for _, n := range names {
			if err := step(s.path(n.String())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("reset the age of a stray replica: %w", err)
			}
		}
	}
	if err := s.resetTailAges(now); err != nil {
		return err
	}
	return s.do.writeFile(path, want, 0o600)
}
