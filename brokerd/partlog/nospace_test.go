package partlog_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
)

// fillUp makes every operation fail that needs a block or an inode. Only a file of fixed size can still be written.
func fillUp(disk *partlogtest.CrashFS, errno syscall.Errno) {
	disk.Hook(func(op partlogtest.Op) error {
		if op.Kind == "create" || op.Kind == "mkdir" || op.Kind == "write" && !strings.HasSuffix(op.Name, "partition.meta") {
			return errno
		}
		return nil
	})
}

func wantNoSpace(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, partlog.ErrNoSpace) || errors.Is(err, partlog.ErrStorage) {
		t.Fatalf("got error %v, want only ErrNoSpace", err)
	}
}

func TestALogFreesSpaceWithoutNeedingAny(t *testing.T) {
	for name, empty := range map[string]func(*partlog.Log) error{
		"retention": func(l *partlog.Log) error {
			_, err := l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: 0, UpTo: 30}, clock)
			return err
		},
		"deletion": func(l *partlog.Log) error {
			err := l.SetStartOffset(30)
			if err == nil {
				_, err = l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: -1}, clock)
			}
			return err
		},
		"truncation": func(l *partlog.Log) error { return errors.Join(l.TruncateTo(9), l.TruncateFullyAndStartAt(30)) },
	} {
		for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT} {
			t.Run(fmt.Sprint(name, "/", errno), func(t *testing.T) {
				disk := newDisk()
				opts := options(disk)
				opts.SegmentBytes = 500
				l := mustOpen(t, opts)
				batch := func() []byte { return batchOf(t, 3, 40, clock.UnixMilli(), nil) }
				for epoch := range int32(10) {
					mustAppend(t, l, batch(), epoch)
				}
				fillUp(disk, errno)
				reopen := func() {
					if err := l.Close(); err != nil {
						t.Fatal(err)
					}
					if l = mustOpen(t, opts); l.Recovered().CutAt != partlog.NoOffset || l.EndOffset() != 30 {
						t.Fatalf("reopened at offset %d: %s", l.EndOffset(), l.Recovered())
					}
				}
				reopen()
				checkEpochs(t, l, readAll(t, l))
				if err := empty(l); err != nil || l.SizeBytes() != 0 {
					t.Fatalf("%d bytes are left: %v", l.SizeBytes(), err)
				}
				reopen()
				_, err := l.Append(batch(), 10, partlog.AppendOptions{})
				wantNoSpace(t, err)
				if err := l.Flush(); err != nil {
					t.Fatal(err)
				}
				disk.Hook(nil)
				mustAppend(t, l, batch(), 10)
				if err := l.Flush(); err != nil {
					t.Fatal(err)
				}
				if got := readAll(t, mustOpen(t, options(disk.PowerCut()))); describe(got) != "[30-32@10]" {
					t.Fatalf("after a power cut the log holds %s", describe(got))
				}
			})
		}
	}
}

func TestANewLogWaitsForSpace(t *testing.T) {
	disk := newDisk()
	fillUp(disk, syscall.ENOSPC)
	_, err := partlog.Open(dir, options(disk))
	wantNoSpace(t, err)
	disk.Hook(nil)
	mustAppend(t, mustOpen(t, options(disk)), batchOf(t, 1, 1, 0, nil), 0)
}

// Thin provisioning and NFS report a full disk only at the fsync. The kernel has dropped the records by then.
func TestAnFsyncThatFindsNoSpaceFailsTheLog(t *testing.T) {
	disk := newDisk()
	l := mustOpen(t, options(disk))
	mustAppend(t, l, batchOf(t, 1, 1, 0, nil), 0)
	disk.Hook(func(partlogtest.Op) error { return syscall.ENOSPC })
	wantError(t, l.Flush(), partlog.ErrStorage)
	disk.Hook(nil)
	if err := l.Flush(); !errors.Is(err, partlog.ErrStorage) || errors.Is(err, partlog.ErrNoSpace) {
		t.Fatalf("the second flush: %v", err)
	}
}

// The story of TestCrashAtEveryWrite, on a disk on which no temporary file fits.
func TestCrashAtEveryWriteOnAFullDisk(t *testing.T) {
	t.Parallel()
	for cut := 0; ; cut++ {
		disk := newDisk()
		opts := options(disk)
		opts.SegmentBytes, opts.IndexIntervalBytes = 500, 100
		s := &story{t: t, opts: opts, l: mustOpen(t, opts), full: true}
		wantError(t, s.l.TruncateFullyAndStartAt(0), nil) // creates the files
		disk.Hook(func(op partlogtest.Op) error {
			if op.Kind == "write" && strings.HasSuffix(op.Name, ".tmp") {
				return syscall.ENOSPC
			}
			return nil
		})
		disk.CutAfter(cut)
		var err error
		for _, step := range s.steps() {
			if err = step(); err != nil {
				break
			}
		}
		if err == nil {
			return
		}
		if !errors.Is(err, partlogtest.ErrPowerCut) {
			t.Fatalf("cut %d: %v", cut, err)
		}
		s.h.check(t, disk.PowerCut(), opts, true)
		s.h.check(t, disk.Kill(), opts, false)
	}
}
