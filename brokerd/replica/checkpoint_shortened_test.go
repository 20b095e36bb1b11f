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
