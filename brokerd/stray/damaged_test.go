package stray

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

func TestTheOldLogOfARepairIsStillDamagedWhenItIsMovedBack(t *testing.T) {
	s := open(t, t.TempDir())
	replica(t, s, testID, "x")
	saveErr := (&partlog.Damage{Err: partlog.ErrCorruptBatch}).Save(nil, s.PartitionDir(testID))
	_, err := s.Put(testID, taken(1))
	copied := Policy{AwaitsCopy: func(fsm.PartitionID) (bool, error) { return false, nil }}
	if err := errors.Join(saveErr, err, s.Purge(copied)); err != nil || s.Damaged(list(t, s)[0].Name) {
		t.Fatalf("the repair still holds the log: %v", err)
	}
	if _, err := s.MoveBack(testID); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(s.PartitionDir(testID), partlog.DamagedName)); err != nil {
		t.Error(err)
	}
}
