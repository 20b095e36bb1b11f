package partlog_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
)

var errFull = errors.New("no space left on device")

// failing makes one kind of operation fail on the files with the given suffix.
func failing(kind, suffix string) func(partlogtest.Op) error {
	return func(op partlogtest.Op) error {
		if op.Kind == kind && strings.HasSuffix(op.Name, suffix) {
			return errFull
		}
		return nil
	}
}

// A partial write on a full disk is removed. The log works again once there is space.
func TestFailedWriteIsTakenBack(t *testing.T) {
	disk := newDisk()
	l := mustOpen(t, options(disk))
	fill(t, l, 2, 0)
	disk.Hook(failing("write", ".log"))
	_, err := l.Append(batchOf(t, 2, 40, 0, nil), 0, partlog.AppendOptions{})
	wantError(t, err, partlog.ErrStorage)
	wantError(t, err, errFull)
	_, err = l.AppendAsFollower(stamped(batchOf(t, 2, 40, 0, nil), 4, 3), 3)
	wantError(t, err, partlog.ErrStorage)
	if l.EndOffset() != 4 {
		t.Fatalf("ends at %d", l.EndOffset())
	}
	if epoch, _ := l.LatestEpoch(); epoch != 0 {
		t.Fatalf("epoch %d came from a batch that did not", epoch)
	}
	disk.Hook(nil)
	fill(t, l, 1, 0)
	want := readAll(t, l)
	l = mustOpen(t, options(disk.Kill()))
	if got := readAll(t, l); !equalBatches(got, want) || l.Recovered().CutAt != partlog.NoOffset {
		t.Fatalf("%s: %s", l.Recovered(), describe(got))
	}
}

// The log then rejects all writes until it is reopened, but can still be read.
func TestLogFailsWhenAWriteCannotBeTakenBack(t *testing.T) {
	disk := newDisk()
	l := mustOpen(t, options(disk))
	fill(t, l, 2, 0)
	want := readAll(t, l)
	disk.Hook(func(op partlogtest.Op) error {
		return errors.Join(failing("write", ".log")(op), failing("truncate", ".log")(op))
	})
	_, err := l.Append(batchOf(t, 2, 40, 0, nil), 0, partlog.AppendOptions{})
	wantError(t, err, partlog.ErrStorage)
	disk.Hook(nil)
	checkFailed(t, l)
	if got := readAll(t, l); !equalBatches(got, want) {
		t.Fatal(describe(got))
	}
	wantError(t, l.Close(), partlog.ErrStorage)
	l = mustOpen(t, options(disk))
	if got := readAll(t, l); !equalBatches(got, want) || l.Recovered().CutAt != 4 {
		t.Fatalf("%s: %s", l.Recovered(), describe(got))
	}
}

func checkFailed(t *testing.T, l *partlog.Log) {
	t.Helper()
	_, err := l.Append(batchOf(t, 2, 40, 0, nil), 0, partlog.AppendOptions{})
	wantError(t, err, partlog.ErrStorage)
	_, err = l.AppendAsFollower(nil, 0)
	wantError(t, err, partlog.ErrStorage)
	_, err = l.Retain(partlog.RetentionPolicy{}, clock)
	wantError(t, err, partlog.ErrStorage)
	for name, err := range map[string]error{
		"flush": l.Flush(), "truncate": l.TruncateTo(0),
		"start over": l.TruncateFullyAndStartAt(0), "start": l.SetStartOffset(1),
	} {
		if !errors.Is(err, partlog.ErrStorage) {
			t.Fatalf("%s: %v", name, err)
		}
	}
}

// After a failed fsync the kernel may mark dirty pages as clean, so a successful retry proves nothing.
func TestFailedFsyncFailsTheLog(t *testing.T) {
	disk := newDisk()
	l := mustOpen(t, options(disk))
	fill(t, l, 2, 0)
	wantError(t, l.Flush(), nil)
	disk.Hook(failing("sync", ".log"))
	mustAppend(t, l, batchOf(t, 2, 40, 0, nil), 0)
	wantError(t, l.Flush(), partlog.ErrStorage)
	disk.Hook(nil)
	checkFailed(t, l)
	if l.DurableOffset() != 4 {
		t.Fatalf("the durable offset is %d after a failed fsync, want 4", l.DurableOffset())
	}
}

// Each disk operation fails once, without a crash. Acknowledged batches must survive, and the log must reopen.
func TestFaultAtEveryChange(t *testing.T) {
	t.Parallel()
	whole := partlogtest.New()
	if _, err := tell(t, whole, false); err != nil {
		t.Fatal(err)
	}
	for n := range whole.Ops() {
		fsys := partlogtest.New()
		count := 0
		fsys.Hook(func(partlogtest.Op) error {
			if count++; count == n+1 {
				return errFull
			}
			return nil
		})
		s, err := tell(t, fsys, false)
		if err == nil {
			continue // a change that nothing depends on
		}
		wantError(t, err, errFull)
		fsys.Hook(nil)
		s.h.check(t, fsys.Kill(), s.opts, false)
	}
}

func TestRollThatFailsLeavesTheLogWhole(t *testing.T) {
	disk := newDisk()
	l := mustOpen(t, small(disk))
	fill(t, l, 3, 0)
	disk.Hook(failing("create", ".log"))
	_, err := l.Append(batchOf(t, 2, 40, 0, nil), 0, partlog.AppendOptions{})
	wantError(t, err, partlog.ErrStorage)
	disk.Hook(nil)
	fill(t, l, 3, 0)
	if l.Segments() != 2 || len(readAll(t, l)) != 6 {
		t.Fatalf("%d segments, %s", l.Segments(), describe(readAll(t, l)))
	}
}
