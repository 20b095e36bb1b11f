package partlog_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
)

// changedLogs opens 20 logs below root and appends three records to each.
func changedLogs(t *testing.T, fsys partlog.FS, root string) []*partlog.Log {
	t.Helper()
	var logs []*partlog.Log
	for i := range 20 {
		l, err := partlog.Open(fmt.Sprintf("%s/topic-%d", root, i), options(fsys))
		wantError(t, err, nil)
		mustAppend(t, l, batchOf(t, 3, 10, 1, nil), 1)
		logs = append(logs, l)
	}
	return logs
}

func wantClean(t *testing.T, fsys partlog.FS, l *partlog.Log, clean bool) {
	t.Helper()
	if s, err := partlog.Inspect(fsys, l.Dir()); err != nil || s.Clean != clean || clean && s.EndOffset != 3 {
		t.Errorf("%s: got %+v, %v; want clean=%t, and end offset 3 if clean", l.Dir(), s, err, clean)
	}
}

func TestManyLogsCloseWithThreeSyncs(t *testing.T) {
	disk, syncs := newDisk(), 0
	logs := changedLogs(t, disk, "/data")
	disk.Hook(func(op partlogtest.Op) error {
		if strings.HasPrefix(op.Kind, "sync") {
			syncs++
		}
		return nil
	})
	partlog.PrepareClose(logs, len(logs))
	for _, l := range logs {
		wantError(t, l.Close(), nil)
		wantClean(t, disk.PowerCut(), l, true)
	}
	if syncs != 3 {
		t.Errorf("%d syncs, want 3", syncs)
	}
}

func TestAFailedBulkSyncMarksNoLogClean(t *testing.T) {
	disk, failure := newDisk(), errors.New("I/O error")
	logs := changedLogs(t, disk, "/data")
	disk.Hook(func(op partlogtest.Op) error {
		if op.Kind == "syncfs" {
			return failure
		}
		return nil
	})
	partlog.PrepareClose(logs, 1)
	for _, l := range logs {
		wantError(t, l.Close(), failure)
		wantClean(t, disk, l, false)
	}
}

func TestPrepareCloseOnTheRealDisk(t *testing.T) {
	logs := changedLogs(t, partlog.OSFS{}, t.TempDir())
	partlog.PrepareClose(logs, 1)
	for _, l := range logs {
		wantError(t, l.Close(), nil)
		wantClean(t, partlog.OSFS{}, l, true)
	}
}
