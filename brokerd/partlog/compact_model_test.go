package partlog_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// cleanMachine applies the same operations to a compacted log and to its model.
type cleanMachine struct {
	*keyedLog
	now time.Time
	// high is the high watermark: nothing below it is cut.
	high  int64
	epoch int32
	// epochs has the offset at which each leader epoch began.
	epochs map[int32]int64
}

func (m *cleanMachine) Append(t *rapid.T) {
	m.t = t
	if rapid.IntRange(0, 4).Draw(t, "new leader") == 0 {
		m.epoch++
	}
	pairs := make([][2]string, rapid.IntRange(1, 5).Draw(t, "records"))
	for i := range pairs {
		pairs[i] = [2]string{fmt.Sprint("k", rapid.IntRange(0, 7).Draw(t, "key")), fmt.Sprint(len(m.book) + i)}
		if rapid.IntRange(0, 4).Draw(t, "tombstone") == 0 {
			pairs[i][1] = "-"
		}
	}
	o := recordbatch.BuildOptions{
		Codec: rapid.SampledFrom([]recordbatch.Codec{recordbatch.CodecNone, recordbatch.CodecSnappy}).Draw(t, "codec"),
	}
	if _, known := m.epochs[m.epoch]; !known {
		m.epochs[m.epoch] = m.l.EndOffset()
	}
	info := mustAppend(t, m.l, keyed(t, o, pairs...), m.epoch)
	m.book = m.book.with(info.BaseOffset, m.epoch, pairs...)
}

func (m *cleanMachine) Advance(t *rapid.T) {
	m.high = rapid.Int64Range(m.high, m.l.EndOffset()).Draw(t, "high watermark")
}

func (m *cleanMachine) Clean(t *rapid.T) {
	p := policy(m.l)
	p.UpTo, p.MaxKeys = m.high, rapid.IntRange(1, 10).Draw(t, "keys")
	p.KeepTombstones = rapid.Bool().Draw(t, "replica away")
	before := m.l.CleanedOffset()
	done := mustClean(t, m.l, p)
	if done.UpTo != m.l.CleanedOffset() || done.UpTo < before || done.UpTo > max(before, m.high) {
		t.Fatalf("cleaned up to %d, was %d, high watermark %d", done.UpTo, before, m.high)
	}
}

func (m *cleanMachine) Truncate(t *rapid.T) {
	if err := m.l.TruncateTo(rapid.Int64Range(m.high, m.l.EndOffset()).Draw(t, "offset")); err != nil {
		t.Fatalf("truncate: %v", err)
	}
	end := m.l.EndOffset()
	m.book, m.high = m.book.below(end), min(m.high, end)
	for epoch, start := range m.epochs {
		if start >= end {
			delete(m.epochs, epoch)
		}
	}
}

func (m *cleanMachine) Retain(t *rapid.T) {
	p := partlog.RetentionPolicy{Age: -1, Bytes: rapid.Int64Range(-1, 4000).Draw(t, "bytes"), UpTo: m.high}
	if _, err := m.l.Retain(p, m.now); err != nil {
		t.Fatalf("retain: %v", err)
	}
}

func (m *cleanMachine) Wait(t *rapid.T) {
	m.now = m.now.Add(time.Duration(rapid.IntRange(1, 90).Draw(t, "minutes")) * time.Minute)
}

func (m *cleanMachine) open(disk *partlogtest.CrashFS) {
	m.disk, m.opts.FS, m.opts.Files = disk, disk, vfs.NewFileBudget(8)
	end := m.l.EndOffset()
	if m.l = mustOpen(m.t, m.opts); m.l.EndOffset() != end || m.l.Recovered().CutAt != partlog.NoOffset {
		m.t.Fatalf("ended at %d: %s", end, m.l.Recovered())
	}
}

func (m *cleanMachine) Reopen(t *rapid.T) {
	if err := m.l.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
	m.open(m.disk)
}

func (m *cleanMachine) Kill(*rapid.T) { m.open(m.disk.Kill()) }

func (m *cleanMachine) PowerCut(t *rapid.T) {
	if err := m.l.Flush(); err != nil {
		t.Fatalf("flush: %v", err)
	}
	m.open(m.disk.PowerCut())
}

// Check compares the log with the model. Compaction must not move the end of any leader epoch.
func (m *cleanMachine) Check(t *rapid.T) {
	m.t = t
	m.check()
	start := m.l.StartOffset()
	for epoch := int32(0); epoch < m.epoch; epoch++ {
		want := m.l.EndOffset()
		for later, from := range m.epochs {
			if later > epoch {
				want = min(want, from)
			}
		}
		if _, known := m.epochs[epoch]; !known || want <= start {
			continue
		}
		if got, end := m.l.EndOffsetForEpoch(epoch); got != epoch || end != want {
			t.Fatalf("leader epoch %d: got (%d, %d), want end %d", epoch, got, end, want)
		}
	}
}

// TestACleanedLogIsAMap runs random operations on a compacted log, and compares it with a list of all written records.
func TestACleanedLogIsAMap(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := &cleanMachine{keyedLog: newKeyedLog(t), now: clock, epochs: map[int32]int64{}}
		m.opts.Now = func() time.Time { return m.now }
		m.Reopen(t)
		actions := map[string]func(*rapid.T){
			"append": m.Append, "append more": m.Append, "append still more": m.Append,
			"high watermark": m.Advance, "clean": m.Clean,
			"clean again": m.Clean, "truncate": m.Truncate, "retain": m.Retain, "wait": m.Wait, "reopen": m.Reopen,
			"kill": m.Kill, "power cut": m.PowerCut, "": m.Check,
		}
		for name, action := range actions {
			actions[name] = func(t *rapid.T) { m.t = t; action(t) }
		}
		t.Repeat(actions)
	})
}

// cleanStory runs a fixed sequence of operations until one fails. It returns the model before and after that operation.
func cleanStory(t fatalf, disk *partlogtest.CrashFS) (before, after book, flushed int64, err error) {
	opts, now := options(disk), clock
	opts.SegmentBytes, opts.Now = 300, func() time.Time { return now }
	l, err := partlog.Open(dir, opts)
	if err != nil {
		return nil, nil, 0, err
	}
	add := func(epoch int32, n int) error {
		for range n {
			at := l.EndOffset()
			pairs := [][2]string{{fmt.Sprint("k", at%5), fmt.Sprint(at, "@", epoch)}, {"same", fmt.Sprint(at)}}
			if at%3 == 0 {
				pairs[1][1] = "-"
			}
			after = before.with(at, epoch, pairs...)
			_, err := l.Append(keyed(t, recordbatch.BuildOptions{}, pairs...), epoch, partlog.AppendOptions{LogAppendTimeMs: -1})
			if err != nil {
				return err
			}
			before = after
		}
		return nil
	}
	clean := func() error {
		_, err := l.Clean(policy(l))
		flushed, now = max(flushed, l.CleanedOffset()), now.Add(time.Hour)
		return err
	}
	for _, step := range []func() error{
		func() error { return add(1, 9) }, clean, func() error { return add(2, 4) }, clean,
		func() error {
			cut := l.CleanedOffset() + 2
			after, flushed = before.below(cut), min(flushed, cut-1)
			if err := l.TruncateTo(cut); err != nil {
				return err
			}
			before = after.below(l.EndOffset())
			return nil
		},
		func() error { return add(3, 6) }, clean, l.Close,
	} {
		if err := step(); err != nil {
			return before, after, flushed, err
		}
	}
	return before, after, flushed, nil
}

// The test simulates a power cut (I17) and a kill before each disk operation of a compaction.
func TestCrashAtEveryWriteOfACleaning(t *testing.T) {
	t.Parallel()
	whole := partlogtest.New()
	if _, _, _, err := cleanStory(t, whole); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d changes", whole.Ops())
	for cut := range whole.Ops() {
		disk := partlogtest.New()
		disk.CutAfter(cut)
		before, after, flushed, err := cleanStory(t, disk)
		wantError(t, err, partlogtest.ErrPowerCut)
		found := map[string]*partlogtest.CrashFS{"all unsynced lost": disk.PowerCut()}
		for seed := range uint64(2) {
			found[fmt.Sprint("torn, seed ", seed)] = disk.TornPowerCut(rand.New(rand.NewPCG(seed, uint64(cut))))
		}
		found["killed"] = disk.Kill()
		for how, left := range found {
			opts := options(left)
			opts.SegmentBytes = 300
			l := mustOpen(t, opts)
			floor := flushed
			if how == "killed" {
				floor = max(floor, min(endOf(before), endOf(after)))
			}
			if first, second := before.check(l), after.check(l); first != nil && second != nil || l.EndOffset() < floor {
				t.Fatalf("before change %d, %s: ends at %d, at least %d was written: %v; %v\n%s\n%s",
					cut, how, l.EndOffset(), floor, first, second, l.Recovered(), show(t, l))
			}
			checkFloor(t, l, before)
			goOnCleaning(t, l, opts, cut%2 == 0)
		}
	}
}

// checkFloor checks that compaction has removed a value only in favour of a record below TruncationFloor.
func checkFloor(t *testing.T, l *partlog.Log, written book) {
	t.Helper()
	held, err := entriesOf(l)
	wantError(t, err, nil)
	for _, e := range written.below(l.EndOffset()) {
		replaces := func(later entry) bool { return later.key == e.key && later.offset > e.offset }
		if !e.tombstone && !slices.Contains(held, e) && !slices.ContainsFunc(written.below(l.TruncationFloor()), replaces) {
			t.Fatalf("a truncation to offset %d would lose the key of %v:\n%s", l.TruncationFloor(), e, show(t, l))
		}
	}
}

func endOf(b book) int64 {
	if len(b) == 0 {
		return 0
	}
	return b[len(b)-1].offset + 1
}

// goOnCleaning reopens, truncates and appends to a recovered log. It also compacts the log first, unless cutFirst is
// true.
func goOnCleaning(t *testing.T, l *partlog.Log, opts partlog.Options, cutFirst bool) {
	t.Helper()
	again := func(change func() error) book {
		t.Helper()
		err := change()
		had, unread := entriesOf(l)
		if err = errors.Join(err, unread, l.Close()); err != nil {
			t.Fatal(err)
		}
		l = mustOpen(t, opts)
		if got, err := entriesOf(l); err != nil || !slices.Equal(got, had) {
			t.Fatalf("opened again: holds %v, had %v, %v", got, had, err)
		}
		return had
	}
	had := again(func() error { return nil })
	if !cutFirst {
		again(func() error { _, err := l.Clean(policy(l)); return err })
		if err := had.check(l); err != nil {
			t.Fatal(err)
		}
	}
	again(func() error {
		err := l.TruncateTo(l.EndOffset() / 4)
		for i := range 8 {
			mustAppend(t, l, keyed(t, recordbatch.BuildOptions{}, [2]string{fmt.Sprint("k", i%2), fmt.Sprint(i)}), 9)
		}
		return err
	})
	names, err := opts.FS.ReadDir(dir)
	if err = errors.Join(err, l.Close()); err != nil || bytes.Contains(fmt.Append(nil, names), []byte(".cleaned")) {
		t.Fatalf("left behind: %v, %v", names, err)
	}
}
