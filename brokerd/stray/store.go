package stray

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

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

// operations are the file system calls that modify the disk. Tests replace them to simulate crashes.
type operations struct {
	writeFile func(path string, data []byte, perm fs.FileMode) error
	chtimes   func(path string, access, change time.Time) error
	rename    func(from, to string) error
	syncDir   func(dir string) error
	remove    func(path string) error
	removeAll func(path string) error
}

var onDisk = operations{
	writeFile: disk.WriteFileAtomic, chtimes: os.Chtimes, rename: os.Rename, syncDir: disk.SyncDir, remove: os.Remove, removeAll: os.RemoveAll,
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
	// known caches the number of strays of each partition. It can be too high, because another process may purge.
	known map[fsm.PartitionID]int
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
	entries, err := os.ReadDir(filepath.Join(s.dataDir, Dir))
	if err != nil {
		return nil, fmt.Errorf("list strays: %w", err)
	}
	var list []Name
	known := map[fsm.PartitionID]int{}
	for _, e := range entries {
		if n, err := ParseName(e.Name()); err == nil && e.IsDir() {
			list = append(list, n)
			known[n.ID]++
		}
	}
	slices.SortFunc(list, Name.Compare)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !maps.Equal(s.known, known) {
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

func (s *Store) count(id fsm.PartitionID, by int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes++
	if s.known[id] += by; s.known[id] <= 0 {
		delete(s.known, id)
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
