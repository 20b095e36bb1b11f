package logdir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
)

// The power fails, and the broker starts twice without reaching the quorum. Then its disk moves back to the first boot.
func TestStartsWithoutARegistrationKeepCompleteMarksAndClaimNothing(t *testing.T) {
	dir := t.TempDir()
	mark := filepath.Join(dir, stray.PartitionsDir, stray.PartitionName(fsm.PartitionID{Topic: fsm.UUID{9}}), "complete")
	for i, boot := range []string{"first", "second", "second", "first"} {
		ds, err := Open([]string{dir}, dir, 1)
		if err != nil {
			t.Fatal(err)
		}
		ds.distrustCopies(nil, hclog.NewNullLogger())
		since, err := ds.checkBootMarks(boot)
		if i == 0 {
			err = errors.Join(err, os.MkdirAll(filepath.Dir(mark), 0o700), os.WriteFile(mark, nil, 0o600))
		} else if since != UnknownEpoch {
			t.Errorf("start %d claims all writes since broker epoch %d", i, since)
		}
		_, missing := os.Stat(mark)
		if err := errors.Join(err, missing, ds.Unlock()); err != nil {
			t.Fatalf("start %d: %v", i, err)
		}
	}
}
