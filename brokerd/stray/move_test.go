package stray

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// The broker lists the strays in the background. If that or a failure made the store forget a stray, the partition
// would start with an empty log when it is assigned again.
func TestMoveBackMissesNoStray(t *testing.T) {
	put := func(t *testing.T, s *Store, offset int64) {
		replica(t, s, testID, "x")
		if _, err := s.Put(testID, taken(offset)); err != nil {
			t.Fatal(err)
		}
	}
	for name, prepare := range map[string]func(*testing.T, *Store){
		"a stray is added during the listing": func(t *testing.T, s *Store) {
			s.do.readDir = func(dir string) ([]fs.DirEntry, error) {
				s.do = onDisk
				defer put(t, s, 77)
				return os.ReadDir(dir)
			}
			list(t, s)
		},
		"the listing sees the removal of an older stray first": func(t *testing.T, s *Store) {
			put(t, s, 77)
			put(t, s, 78)
			s.do.rename = func(from, to string) error {
				s.do = onDisk
				defer list(t, s)
				return os.Rename(from, to)
			}
			if err := s.Remove(list(t, s)[0].Name); err != nil {
				t.Fatal(err)
			}
		},
		"the sync after the move has failed": func(t *testing.T, s *Store) {
			replica(t, s, testID, "x")
			s.do.syncDir = func(string) error { return syscall.EMFILE }
			if _, err := s.Put(testID, taken(77)); !errors.Is(err, syscall.EMFILE) {
				t.Fatalf("got %v, want the error of the sync", err)
			}
			s.do = onDisk
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, t.TempDir())
			prepare(t, s)
			if moved, err := s.MoveBack(testID); !moved || err != nil || s.Any() {
				t.Errorf("moved back: %t (%v); strays are left: %t", moved, err, s.Any())
			}
		})
	}
}

// A full disk can refuse the rename that hides a stray during its deletion. The rest can then be moved back.
func TestAnInterruptedRemoveOnAFullDiskLeavesTheOldestSegments(t *testing.T) {
	const oldest, newest = "00000000000000000000.log", "00000000000000000090.log"
	s, name := open(t, t.TempDir()), Name{ID: testID, Lineage: 2, Offset: 77}
	dir := s.path(name.String())
	err := os.Mkdir(dir, 0o750)
	for _, segment := range []string{oldest, newest} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, segment), nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	s.do.rename = func(string, string) error { return syscall.ENOSPC }
	s.do.removeAll = func(path string) error {
		s.do.removeAll = func(string) error { return syscall.EIO }
		return os.RemoveAll(path)
	}
	err = s.Remove(name)
	if left, _ := os.ReadDir(dir); !errors.Is(err, syscall.EIO) || len(left) != 1 || left[0].Name() != oldest {
		t.Errorf("got %v and the files %v, want the error of the second removal and only %s", err, left, oldest)
	}
}
