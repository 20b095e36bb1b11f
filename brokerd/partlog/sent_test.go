package partlog_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// sentFS has files of which all bytes count as sent, so every truncation replaces its segment.
type sentFS struct{ *partlogtest.CrashFS }

type sentFile struct{ vfs.File }

func (s sentFS) Open(name string, create bool) (vfs.File, error) {
	file, err := s.CrashFS.Open(name, create)
	if err != nil {
		return nil, err
	}
	return sentFile{file}, nil
}

func (sentFile) Sent() (int64, error) { return math.MaxInt64, nil }
func (sentFile) MarkSent(int64) error { return nil }
func (sentFile) SendTo(syscall.RawConn, int64, int) (int, error) {
	return 0, errors.ErrUnsupported
}

// sentStory returns a cleanly reopened log with the offsets 0 to 11 in two segments.
func sentStory(t *testing.T, disk *partlogtest.CrashFS) *story {
	t.Helper()
	s := &story{t: t, opts: options(sentFS{disk})}
	s.opts.SegmentBytes = 500
	s.l = mustOpen(t, s.opts)
	if err := errors.Join(s.append(3, 1), s.append(3, 1), s.append(3, 2), s.append(3, 2), s.reopen()); err != nil {
		t.Fatal(err)
	}
	return s
}

// After a kill, the check appends, flushes and then cuts the power.
// That finds a rename which no process has synced (I17).
func TestCrashAtEveryWriteOfATruncationThatCopies(t *testing.T) {
	for _, offset := range []int64{9, 3} {
		for cut, done := 0, false; !done; cut++ {
			disk := newDisk()
			s := sentStory(t, disk)
			disk.CutAfter(cut)
			err := s.truncate(offset)
			if err == nil {
				err = s.append(2, 3)
			}
			if err == nil {
				err = s.flush()
			}
			if done = err == nil; !done {
				wantError(t, err, partlogtest.ErrPowerCut)
			}
			for name, after := range map[string]*partlogtest.CrashFS{
				"killed": disk.Kill(), "power cut": disk.PowerCut(),
				"torn": disk.TornPowerCut(rand.New(rand.NewPCG(1, uint64(cut)))),
			} {
				t.Run(fmt.Sprintf("to %d, before change %d, %s", offset, cut, name), func(t *testing.T) { s.h.check(t, after, s.opts, true) })
			}
		}
	}
}

func TestATruncationWaitsForSpaceForItsCopy(t *testing.T) {
	disk := newDisk()
	s := sentStory(t, disk)
	disk.Hook(func(op partlogtest.Op) error {
		if op.Kind == "write" {
			return syscall.ENOSPC
		}
		return nil
	})
	wantNoSpace(t, s.l.TruncateTo(3))
	names, err := disk.ReadDir(dir)
	if got := readAll(t, s.l); err != nil || !equalBatches(got, s.h.before) ||
		slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, ".tmp") }) {
		t.Fatalf("the log has %s in the files %q: %v", describe(got), names, err)
	}
	disk.Hook(nil)
	if err := s.truncate(3); err != nil || !equalBatches(readAll(t, s.l), s.h.before) {
		t.Fatalf("with space, the log ends at %d: %v", s.l.EndOffset(), err)
	}
}
