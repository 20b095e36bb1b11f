package partlog_test

import (
	"errors"
	"math"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// leadIdle does what a broker does to a leader's log that gets no records between a start and a clean stop.
func leadIdle(t *testing.T, disk vfs.FS, epoch int32) {
	t.Helper()
	l := mustOpen(t, small(disk))
	_, retained := l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: -1}, clock)
	_, read := l.Read(l.EndOffset(), 100, math.MaxInt64, true)
	wantError(t,
		errors.Join(retained, read, l.AssignEpoch(epoch, l.EndOffset()), l.Flush(), l.TruncateTo(l.EndOffset())), nil)
	if found, end := l.EndOffsetForEpoch(epoch); found != epoch || end != l.EndOffset() || l.Recovered().Unclean {
		t.Fatalf("%s; epoch %d ends at (%d, %d)", l.Recovered(), epoch, found, end)
	}
	partlog.PrepareClose([]*partlog.Log{l}, 1)
	wantError(t, l.Close(), nil)
}

func TestALogWithoutRecordsCostsOneMkdir(t *testing.T) {
	disk := newDisk()
	leadIdle(t, disk, 1)
	leadIdle(t, disk, 2)
	if disk.Ops() != 1 {
		t.Fatalf("%d changes of the disk, want 1. The files are:\n%s", disk.Ops(), dump(t, disk))
	}
}

func TestAnUnchangedLogIsNotWritten(t *testing.T) {
	disk, batches := written(t, 8)
	wantError(t, mustOpen(t, small(disk)).Close(), nil)
	before := disk.Ops()
	leadIdle(t, disk, 5)
	leadIdle(t, disk, 6)
	if n := disk.Ops() - before; n != 0 {
		t.Fatalf("%d changes of the disk, want 0", n)
	}
	l := mustOpen(t, small(disk))
	checkEpochs(t, l, batches)
	goOn(t, l, small(disk), batches)
}

func TestKeepLatestEpochSavesAnEpochWithoutRecords(t *testing.T) {
	for _, batches := range []int{0, 2} {
		disk, _ := written(t, batches)
		wantError(t, mustOpen(t, small(disk)).Close(), nil)
		l := mustOpen(t, small(disk))
		wantError(t, l.AssignEpoch(9, l.EndOffset()), nil)
		l.KeepLatestEpoch()
		wantError(t, l.Close(), nil)
		if s, err := partlog.Inspect(disk.PowerCut(), dir); err != nil || s.GreatestEpoch != 9 || !s.Clean {
			t.Errorf("%d batches: %+v, %v", batches, s, err)
		}
	}
}

// The broker may have restarted since it created the directory, and nothing has synced it.
func TestTheFirstFlushedRecordSurvivesAPowerCut(t *testing.T) {
	disk := newDisk()
	leadIdle(t, disk, 1)
	disk = disk.Kill()
	l := mustOpen(t, small(disk))
	fill(t, l, 1, 2)
	wantError(t, l.Flush(), nil)
	if got := describe(readAll(t, mustOpen(t, small(disk.PowerCut())))); got != "[0-1@2]" {
		t.Fatalf("the log holds %q", got)
	}
}

func TestALogThatCannotCreateItsFilesStaysUsable(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EMFILE} {
		for _, file := range []string{".tmp", ".log"} {
			disk := newDisk()
			l := mustOpen(t, small(disk))
			disk.Hook(func(op partlogtest.Op) error {
				if op.Kind == "create" && strings.HasSuffix(op.Name, file) {
					return errno
				}
				return nil
			})
			restarted := l.TruncateFullyAndStartAt(7)
			_, appended := l.Append(batchOf(t, 1, 1, 0, nil), 0, partlog.AppendOptions{})
			for _, err := range []error{restarted, appended} {
				if !errors.Is(err, errno) || errors.Is(err, partlog.ErrStorage) ||
					errors.Is(err, partlog.ErrNoSpace) != (errno == syscall.ENOSPC) {
					t.Fatalf("%v for %s: got %v", errno, file, err)
				}
			}
			disk.Hook(nil)
			goOn(t, l, small(disk), nil)
		}
	}
}
