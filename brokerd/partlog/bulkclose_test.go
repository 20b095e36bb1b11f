package partlog_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// changedLogs opens 20 logs below root and appends three records to each.
func changedLogs(t *testing.T, fsys vfs.FS, root string) []*partlog.Log {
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

func wantClean(t *testing.T, fsys vfs.FS, l *partlog.Log, clean bool) {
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
	logs := changedLogs(t, vfs.OSFS{}, t.TempDir())
	partlog.PrepareClose(logs, 1)
	for _, l := range logs {
		wantError(t, l.Close(), nil)
		wantClean(t, vfs.OSFS{}, l, true)
	}
}

// Each log has been closed once, so PrepareClose finds files to overwrite.
func TestCrashAtEveryWriteOfPrepareClose(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ interval, start int }{{4096, 0}, {100, 0}, {4096, 3}, {100, 3}} {
		for cut, done := 0, false; !done; cut++ {
			disk := newDisk()
			opts := options(disk)
			opts.IndexIntervalBytes = test.interval
			s := &story{t: t, opts: opts, l: mustOpen(t, opts)}
			wantError(t,
				errors.Join(s.append(2, 1), s.append(2, 1), s.reopen(), s.moveStart(int64(test.start)), s.append(2, 2)), nil)
			disk.CutAfter(cut)
			partlog.PrepareClose([]*partlog.Log{s.l}, 1)
			if done = s.l.Close() == nil; done {
				s.h.flushed = s.h.end
			}
			for seed := range uint64(12) {
				s.h.check(t, disk.TornPowerCut(rand.New(rand.NewPCG(seed, uint64(cut)))), opts, true)
			}
			s.h.check(t, disk.Kill(), opts, false)
		}
	}
}

func TestPrepareCloseWritesTwoFilesForATinyLog(t *testing.T) {
	disk := newDisk()
	s := &story{t: t, opts: options(disk), l: mustOpen(t, options(disk))}
	wantError(t, s.append(2, 1), nil)
	var changes []string
	disk.Hook(func(op partlogtest.Op) error {
		if op.Kind != "syncfs" {
			changes = append(changes, op.Kind+" "+strings.TrimPrefix(op.Name, dir+"/"))
		}
		return nil
	})
	wantError(t, errors.Join(s.prepareClose(), s.reopen()), nil)
	want := []string{"create leader-epochs", "write leader-epochs", "write partition.meta"}
	if !slices.Equal(changes, want) {
		t.Errorf("got %q, want %q", changes, want)
	}
	checkProducer(t, s.l, readAll(t, s.l))
}

// The disk fills up in the middle of each file in turn. Close then does the work.
func TestPrepareCloseOnAFullDisk(t *testing.T) {
	for _, file := range []string{".index", ".snapshot", "leader-epochs", "partition.meta"} {
		disk := newDisk()
		s := &story{t: t, opts: small(disk), l: mustOpen(t, small(disk))}
		wantError(t, errors.Join(s.append(2, 1), s.reopen(), s.append(2, 2)), nil)
		disk.Hook(func(op partlogtest.Op) error {
			if op.Kind == "write" && strings.HasSuffix(op.Name, file) {
				return syscall.ENOSPC
			}
			return nil
		})
		wantError(t, errors.Join(s.prepareClose(), s.reopen()), nil)
		s.h.check(t, disk.PowerCut(), s.opts, true)
	}
}

// Retention has deleted the producer's batch, so a damaged snapshot could not be rebuilt.
func TestPrepareCloseDoesNotOverwriteASnapshot(t *testing.T) {
	x := newTxnLog(t)
	x.write(2, "open")
	_, err := x.l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: 0, UpTo: 1}, clock)
	x.must(err)
	x.disk.Hook(failing("write", ".snapshot"))
	partlog.PrepareClose([]*partlog.Log{x.l}, 1)
	x.must(x.l.Close())
	if x.kill(); x.l.SizeBytes() != 0 || x.producer(2).TxnFirstOffset != 0 {
		t.Fatalf("%d bytes, producers %v", x.l.SizeBytes(), x.l.ActiveProducers())
	}
}
