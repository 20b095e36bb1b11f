package partlog_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// history describes the valid states after a crash. The log must be a prefix of its content before or after the
// interrupted step, and must include everything that was flushed.
type history struct {
	before, after    [][]byte
	start, nextStart int64
	flushed          int64
	end              int64
	done             int
}

// story runs a fixed sequence of operations on a log.
type story struct {
	t    testing.TB
	opts partlog.Options
	l    *partlog.Log
	h    history
	seq  int32
	// full is true if the disk has no space for small files. A closed log may then need recovery.
	full bool
	// flushEach is true if a flush follows each append, as in a durable partition.
	flushEach bool
}

func (s *story) finishStep() {
	s.h.before, s.h.start = s.h.after, s.h.nextStart
	s.h.done++
}

func (s *story) append(n int, epoch int32) error {
	batch := batchOf(s.t, n, 40, clock.UnixMilli(), &recordbatch.Producer{ID: 5, BaseSequence: s.seq})
	s.h.after = append(s.h.before[:len(s.h.before):len(s.h.before)], stamped(batch, s.h.end, epoch))
	if _, err := s.l.Append(batch, epoch, partlog.AppendOptions{LogAppendTimeMs: -1}); err != nil {
		return err
	}
	s.seq += int32(n)
	s.h.end += int64(n)
	if s.finishStep(); s.flushEach {
		return s.flush()
	}
	return nil
}

func (s *story) flush() error {
	if err := s.l.Flush(); err != nil {
		return err
	}
	s.h.flushed = s.h.end
	s.finishStep()
	return nil
}

func (s *story) truncate(offset int64) error {
	keep := len(s.h.before)
	for keep > 0 && lastOf(s.h.before[keep-1]) >= offset {
		keep--
	}
	s.h.after = s.h.before[:keep:keep]
	end := s.h.start
	if keep > 0 {
		end = lastOf(s.h.after[keep-1]) + 1
	}
	s.h.flushed = min(s.h.flushed, end)
	if err := s.l.TruncateTo(offset); err != nil {
		return err
	}
	s.h.end = end
	if keep > 0 {
		last := s.h.after[keep-1]
		s.seq = int32(binary.BigEndian.Uint32(last[53:])) + int32(binary.BigEndian.Uint32(last[57:]))
	}
	s.finishStep()
	return nil
}

func (s *story) startOver(offset int64) error {
	s.h.after, s.h.nextStart, s.h.flushed = nil, offset, 0
	if err := s.l.TruncateFullyAndStartAt(offset); err != nil {
		return err
	}
	s.h.end, s.h.flushed = offset, offset
	s.finishStep()
	return nil
}

func (s *story) moveStart(offset int64) error {
	s.h.nextStart = offset
	if err := s.l.SetStartOffset(offset); err != nil {
		return err
	}
	s.finishStep()
	return nil
}

// retain deletes whole segments below the start offset.
func (s *story) retain(bytes int64) error {
	if bytes >= 0 {
		// Accept any start offset until Retain has returned.
		s.h.nextStart = s.h.end
	}
	_, err := s.l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: bytes, UpTo: s.h.end}, clock)
	if err != nil {
		return err
	}
	s.h.nextStart = s.l.StartOffset()
	s.finishStep()
	return nil
}

// checkpoint saves the state of the active segment if it follows a flush.
func (s *story) checkpoint() error { return s.retain(-1) }

// prepareClose leaves its errors for the next step to find.
func (s *story) prepareClose() error {
	partlog.PrepareClose([]*partlog.Log{s.l}, 1)
	return nil
}

func (s *story) reopen() error {
	if err := s.l.Close(); err != nil {
		return err
	}
	s.h.flushed = s.h.end
	l, err := partlog.Open(dir, s.opts)
	if err != nil {
		return err
	}
	s.l = l
	if got := l.Recovered(); got.Unclean && !s.full {
		return fmt.Errorf("closed cleanly, found: %s", got)
	}
	s.finishStep()
	return nil
}

// steps covers every kind of change, including rolls, truncations across segments, and rewritten offsets.
func (s *story) steps() []func() error {
	return []func() error{
		func() error { return s.append(2, 1) }, func() error { return s.append(3, 1) },
		s.flush, s.checkpoint,
		func() error { return s.append(1, 2) }, func() error { return s.append(4, 2) },
		func() error { return s.append(2, 2) }, func() error { return s.append(2, 3) },
		func() error { return s.retain(-1) },
		func() error { return s.append(3, 3) },
		func() error { return s.truncate(11) },
		func() error { return s.append(1, 4) }, func() error { return s.append(5, 4) },
		func() error { return s.truncate(4) },
		func() error { return s.append(3, 5) }, func() error { return s.append(3, 5) },
		s.flush, s.reopen,
		func() error { return s.append(3, 5) }, func() error { return s.append(3, 6) },
		func() error { return s.moveStart(3) },
		func() error { return s.append(2, 6) }, func() error { return s.append(3, 6) },
		func() error { return s.retain(300) },
		func() error { return s.append(3, 6) },
		s.prepareClose, s.reopen, s.reopen,
		func() error { return s.startOver(100) },
		func() error { return s.append(3, 7) }, func() error { return s.append(3, 7) }, func() error { return s.append(3, 7) },
		s.flush, s.checkpoint,
		func() error { return s.append(1, 7) }, func() error { return s.truncate(109) },
		func() error { return s.append(1, 7) }, s.flush, s.checkpoint,
		func() error { return s.truncate(100) },
		func() error { return s.append(3, 8) },
		s.reopen,
		func() error { return s.append(3, 9) }, s.prepareClose,
		func() error { return s.append(3, 10) }, s.reopen,
		func() error { return s.truncate(106) }, s.reopen,
		func() error { return s.moveStart(104) },
	}
}

// tell runs the steps on fsys until they are done or one fails.
func tell(t testing.TB, fsys *partlogtest.CrashFS, flush bool) (*story, error) {
	opts := options(fsys)
	opts.SegmentBytes, opts.IndexIntervalBytes = 500, 100
	s := &story{t: t, opts: opts, flushEach: flush}
	l, err := partlog.Open(dir, opts)
	if err != nil {
		return s, err
	}
	s.l = l
	for i, step := range s.steps() {
		if err := step(); err != nil {
			return s, fmt.Errorf("step %d: %w", i, err)
		}
	}
	return s, nil
}

// check reopens the log after a crash, compares it with the history, and appends to it.
func (h history) check(t testing.TB, fsys *partlogtest.CrashFS, opts partlog.Options, power bool) {
	opts.FS, opts.Files = fsys, vfs.NewFileBudget(8)
	l, err := partlog.Open(dir, opts)
	if err != nil {
		t.Fatalf("open after the crash: %v", err)
	}
	got := readAll(t, l)
	floor := h.flushed
	if !power && len(h.before) > 0 && len(h.after) >= len(h.before) {
		// A killed process loses nothing that was written.
		floor = lastOf(h.before[len(h.before)-1]) + 1
	}
	if !h.allows(got, l, h.before, floor) && !h.allows(got, l, h.after, floor) {
		t.Fatalf("after %d steps, %s: holds %d-%d %s, before the step %d %s, after it %d %s, flushed up to %d",
			h.done, l.Recovered(), l.StartOffset(), l.EndOffset(), describe(got),
			h.start, describe(h.before), h.nextStart, describe(h.after), floor)
	}
	checkEpochs(t, l, got)
	checkProducer(t, l, got)
	if power {
		l = secondPowerCut(t, l, &opts, got)
		got = readAll(t, l)
	}
	goOn(t, l, opts, got)
}

// checkEpochs checks that the epoch history matches the batches. Otherwise replicas could diverge unnoticed (I14).
func checkEpochs(t testing.TB, l *partlog.Log, batches [][]byte) {
	ends := map[int32]int64{}
	for _, b := range batches {
		ends[int32(binary.BigEndian.Uint32(b[12:]))] = lastOf(b) + 1
	}
	for epoch, want := range ends {
		if found, end := l.EndOffsetForEpoch(epoch); found != epoch || end != want {
			t.Fatalf("EndOffsetForEpoch(%d) = (%d, %d), but the log holds %s", epoch, found, end, describe(batches))
		}
	}
}

// checkProducer checks that a retry of the last batch is detected as a duplicate.
func checkProducer(t testing.TB, l *partlog.Log, batches [][]byte) {
	if len(batches) == 0 {
		return
	}
	last := batches[len(batches)-1]
	epoch := int32(binary.BigEndian.Uint32(last[12:]))
	if info := mustAppend(t, l, bytes.Clone(last), epoch); !info.Duplicate || info.BaseOffset != firstOf(last) {
		t.Fatalf("%s: the last batch, sent again, answers %+v", l.Recovered(), info)
	}
	next := int32(binary.BigEndian.Uint32(last[53:])) + int32(binary.BigEndian.Uint32(last[57:]))
	batch := batchOf(t, 1, 1, 0, &recordbatch.Producer{ID: 5, BaseSequence: next + 1})
	if _, err := l.Append(batch, epoch, partlog.AppendOptions{}); !errors.Is(err, partlog.ErrOutOfOrderSequence) {
		t.Fatalf("%s: a gap in the sequence answers %v", l.Recovered(), err)
	}
}

// secondPowerCut appends to a recovered log, flushes it and cuts the power again. Both the recovered and the new
// batches must survive.
func secondPowerCut(t testing.TB, l *partlog.Log, opts *partlog.Options, got [][]byte) *partlog.Log {
	end := l.EndOffset()
	batch := batchOf(t, 1, 20, clock.UnixMilli(), nil)
	mustAppend(t, l, batch, 98)
	if err := l.Flush(); err != nil {
		t.Fatalf("flush: %v", err)
	}
	opts.FS, opts.Files = opts.FS.(*partlogtest.CrashFS).PowerCut(), vfs.NewFileBudget(8)
	l = mustOpen(t, *opts)
	if again := readAll(t, l); !equalBatches(again, append(got[:len(got):len(got)], stamped(batch, end, 98))) {
		t.Fatalf("%s: after a second power cut holds %s, had %s", l.Recovered(), describe(again), describe(got))
	}
	return l
}

// allows reports whether a crash can turn the batches in moment into got.
func (h history) allows(got [][]byte, l *partlog.Log, moment [][]byte, floor int64) bool {
	start := l.StartOffset()
	if start < h.start && start != h.nextStart || start > max(h.start, h.nextStart) ||
		l.EndOffset() < floor && l.EndOffset() < h.nextStart {
		return false
	}
	var want [][]byte
	for _, b := range moment {
		if lastOf(b) >= start && firstOf(b) < l.EndOffset() {
			want = append(want, b)
		}
	}
	return equalBatches(got, want)
}

// goOn appends to a recovered log, closes and opens it again.
func goOn(t testing.TB, l *partlog.Log, opts partlog.Options, before [][]byte) {
	end := l.EndOffset()
	batch := batchOf(t, 2, 40, clock.UnixMilli(), nil)
	mustAppend(t, l, batch, 99)
	want := append(before[:len(before):len(before)], stamped(batch, end, 99))
	if err := l.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
	l = mustOpen(t, opts)
	if got := readAll(t, l); !equalBatches(got, want) || l.Recovered().Unclean {
		t.Fatalf("%s: holds %s, want %s", l.Recovered(), describe(got), describe(want))
	}
	if err := l.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
}

// TestCrashAtEveryWrite crashes before each disk operation of the steps, and checks four possible disk states each time
// (I17).
func TestCrashAtEveryWrite(t *testing.T) {
	t.Parallel()
	for name, flush := range map[string]bool{"few flushes": false, "a flush after each append": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			whole := partlogtest.New()
			s, err := tell(t, whole, flush)
			if err != nil {
				t.Fatal(err)
			}
			total := whole.Ops()
			t.Logf("%d changes in %d steps", total, s.h.done)
			for cut := range total {
				crashAt(t, cut, flush)
			}
		})
	}
}

func crashAt(t *testing.T, cut int, flush bool) {
	fsys := partlogtest.New()
	fsys.CutAfter(cut)
	s, err := tell(t, fsys, flush)
	wantError(t, err, partlogtest.ErrPowerCut)
	outcomes := map[string]func() *partlogtest.CrashFS{"all unsynced lost": fsys.PowerCut}
	for seed := range uint64(6) {
		outcomes[fmt.Sprintf("torn, seed %d", seed)] = func() *partlogtest.CrashFS {
			return fsys.TornPowerCut(rand.New(rand.NewPCG(seed, uint64(cut))))
		}
	}
	for name, disk := range outcomes {
		t.Run(fmt.Sprintf("before change %d, %s", cut, name), func(t *testing.T) { s.h.check(t, disk(), s.opts, true) })
	}
	t.Run(fmt.Sprintf("before change %d, killed", cut), func(t *testing.T) { s.h.check(t, fsys.Kill(), s.opts, false) })
}

// The next process sees the writes of a killed one, but must not assume that they are on disk (I17).
func TestAPowerCutAfterAKillAtEveryWrite(t *testing.T) {
	t.Parallel()
	for cut, done := 0, false; !done; cut++ {
		fsys := partlogtest.New()
		fsys.CutAfter(cut)
		s, err := tell(t, fsys, false)
		done = err == nil
		t.Run(fmt.Sprintf("before change %d", cut), func(t *testing.T) {
			disk, opts := fsys.Kill(), s.opts
			opts.FS, opts.Files = disk, vfs.NewFileBudget(8)
			l := mustOpen(t, opts)
			start, want := l.StartOffset(), readAll(t, l)
			checkpoint := func() error { _, err := l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: -1}, clock); return err }
			for i, step := range []func() error{l.Flush, checkpoint, l.Close} {
				wantError(t, step(), nil)
				opts.FS, opts.Files = disk.PowerCut(), vfs.NewFileBudget(8)
				again := mustOpen(t, opts)
				// The start offset can go back, because the killed process has not confirmed it.
				got := slices.DeleteFunc(readAll(t, again), func(b []byte) bool { return lastOf(b) < start })
				if !equalBatches(got, want) {
					t.Fatalf("after step %d, %s: holds %s, but had flushed %s", i, again.Recovered(), describe(got), describe(want))
				}
				checkEpochs(t, again, got)
			}
		})
	}
}

// The power cut takes the segment back to the size in the clean mark, but keeps the epochs of the lost batches.
func TestARevivedCleanMarkHasNoEpochsBeyondItsEnd(t *testing.T) {
	disk := newDisk()
	s := &story{t: t, opts: options(disk), l: mustOpen(t, options(disk))}
	wantError(t, errors.Join(s.append(2, 1), s.reopen(), s.append(2, 1), s.append(2, 2), s.append(2, 3)), nil)
	disk.Hook(failing("rename", "partition.meta"))
	wantError(t, s.moveStart(1), partlog.ErrStorage)
	s.h.check(t, disk.PowerCut(), s.opts, true)
}
