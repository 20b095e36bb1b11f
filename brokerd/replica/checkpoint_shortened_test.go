package replica

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
)

func TestAMovedOrUnassignedLogIsNotShortened(t *testing.T) {
	s, other := newTestManager(t), t.TempDir()
	id := s.create(1)
	s.append(id)
	err := errors.Join(s.Close(), os.Rename(filepath.Join(s.dir, stray.PartitionsDir), filepath.Join(other, stray.PartitionsDir)))
	if err != nil {
		t.Fatal(err)
	}
	count := func(assigned bool, dirs ...string) int {
		return len(ShortenedLogs(nil, dirs, func(fsm.PartitionID) bool { return assigned }))
	}
	if moved, unassigned, missing := count(true, s.dir, other), count(false, s.dir), count(true, s.dir); moved != 0 || unassigned != 0 || missing != 1 {
		t.Errorf("shortened logs: %d after a move, %d after a removal, %d after a loss; want 0, 0 and 1", moved, unassigned, missing)
	}
}

// Both directories are empty, so only the high watermarks tell them apart.
func TestAWipedLogIsShortenedAndANewOneIsNot(t *testing.T) {
	s := newTestManager(t)
	wiped := s.create(1)
	s.create(2)
	s.append(wiped)
	dir := filepath.Join(s.dir, stray.PartitionsDir, stray.PartitionName(wiped))
	if err := errors.Join(s.Close(), os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	if got := ShortenedLogs(nil, []string{s.dir}, func(fsm.PartitionID) bool { return true }); len(got) != 1 || got[0] != filepath.Base(dir) {
		t.Errorf("shortened logs: %v, want only %s", got, filepath.Base(dir))
	}
}
