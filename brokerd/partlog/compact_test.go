package partlog_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// keyedLog is a log with small segments, together with its model.
type keyedLog struct {
	t    fatalf
	l    *partlog.Log
	disk *partlogtest.CrashFS
	opts partlog.Options
	book book
}

func newKeyedLog(t fatalf) *keyedLog {
	k := &keyedLog{t: t, disk: newDisk()}
	k.opts = options(k.disk)
	k.opts.SegmentBytes = 300
	k.l = mustOpen(t, k.opts)
	return k
}

func (k *keyedLog) append(epoch int32, pairs ...[2]string) {
	k.t.Helper()
	info := mustAppend(k.t, k.l, keyed(k.t, recordbatch.BuildOptions{}, pairs...), epoch)
	k.book = k.book.with(info.BaseOffset, epoch, pairs...)
}

// seal forces a new segment by appending a filler record.
func (k *keyedLog) seal(epoch int32) {
	k.t.Helper()
	k.l.SetSegmentBytes(1)
	k.append(epoch, [2]string{"end", fmt.Sprint(k.l.EndOffset())})
	k.l.SetSegmentBytes(k.opts.SegmentBytes)
}

func (k *keyedLog) check() {
	k.t.Helper()
	if err := k.book.check(k.l); err != nil {
		k.t.Fatalf("%v", err)
	}
}

// show formats the batches of a log.
func show(t fatalf, l *partlog.Log) string {
	t.Helper()
	var out strings.Builder
	for _, b := range readAll(t, l) {
		h, err := recordbatch.Parse(b)
		if err != nil {
			t.Fatalf("parse: %v", err)
		}
		fmt.Fprintf(&out, "%d-%d@%d:", h.BaseOffset, h.LastOffset(), h.LeaderEpoch)
		err = recordbatch.Iterate(b, everything, func(r recordbatch.Record) bool {
			fmt.Fprintf(&out, " %s=%s", r.Key, r.Value)
			return true
		})
		if err != nil {
			t.Fatalf("iterate: %v", err)
		}
		out.WriteString("\n")
	}
	return out.String()
}

// Offsets and the starts of leader epochs do not change, and placeholders cover the removed offsets.
func TestCleanKeepsTheLastRecordOfEachKey(t *testing.T) {
	k := newKeyedLog(t)
	k.append(1, [2]string{"a", "1"}, [2]string{"b", "1"})
	k.append(1, [2]string{"a", "2"})
	k.append(1, [2]string{"c", "1"}, [2]string{"a", "3"}, [2]string{"c", "2"})
	k.append(2, [2]string{"a", "4"})
	k.append(2, [2]string{"a", "5"})
	k.append(3, [2]string{"b", "-"})
	k.append(3, [2]string{"d", "1"})
	k.seal(3)
	done := mustClean(t, k.l, policy(k.l))
	want := "0-2@1:\n3-5@1: c=2\n6-6@2:\n7-7@2: a=5\n8-8@3: b=\n9-9@3: d=1\n10-10@3: end=10\n"
	if got := show(t, k.l); got != want {
		t.Errorf("holds\n%s, want\n%s", got, want)
	}
	k.check()
	if done.UpTo != 10 || done.BytesAfter >= done.BytesBefore || k.l.CleanedOffset() != 10 {
		t.Errorf("%+v, cleaned up to %d", done, k.l.CleanedOffset())
	}
	for epoch, want := range map[int32]int64{1: 6, 2: 8, 3: 11} {
		if _, end := k.l.EndOffsetForEpoch(epoch); end != want {
			t.Errorf("leader epoch %d ends at %d, want %d", epoch, end, want)
		}
	}
	if d, err := k.l.Dirtiness(policy(k.l)); err != nil || d.Ratio() != 0 {
		t.Errorf("a cleaned log is dirty: %+v, %v", d, err)
	}
}

func TestCompactionMergesSmallSegments(t *testing.T) {
	k := newKeyedLog(t)
	for i := range 40 {
		k.append(1, [2]string{"a", fmt.Sprint(i)})
	}
	k.seal(1)
	mustClean(t, k.l, policy(k.l))
	k.check()
	if got := show(t, k.l); k.l.Segments() > 2 || got != "0-38@1:\n39-39@1: a=39\n40-40@1: end=40\n" {
		t.Errorf("%d segments hold\n%s", k.l.Segments(), got)
	}
}

// The result starts at the requested offset, so that a follower that has some of the removed batches can append it.
func TestAReaderInAHoleGetsWhatFollows(t *testing.T) {
	k := newKeyedLog(t)
	follower := mustOpen(t, options(newDisk()))
	for i := range 10 {
		k.append(1, [2]string{"a", fmt.Sprint(i)}, [2]string{"a", "x"})
	}
	k.seal(1)
	copyOnce := func(maxBytes int) {
		t.Helper()
		info, err := k.l.Read(follower.EndOffset(), maxBytes, k.l.EndOffset(), true)
		if err == nil {
			_, err = follower.AppendAsFollower(info.Records, 1)
		}
		if err != nil || info.FirstOffset != follower.EndOffset() && len(info.Records) == 0 {
			t.Fatalf("copy: %+v, %v", info, err)
		}
	}
	copyOnce(1)
	copyOnce(1)
	mustClean(t, k.l, policy(k.l))
	for follower.EndOffset() < k.l.EndOffset() {
		copyOnce(1000)
	}
	if err := k.book.check(follower); err != nil {
		t.Fatal(err)
	}
	if got := show(t, follower); !strings.HasPrefix(got, "0-1@1: a=0 a=x\n2-3@1: a=1 a=x\n4-17@1:\n18-19@1: a=x\n") {
		t.Errorf("the follower holds\n%s", got)
	}
}

// The read skips placeholders even with a tiny size limit. If no record follows, it still advances the offset.
func TestARecordIsReadPastAHole(t *testing.T) {
	k := newKeyedLog(t)
	for i := range 20 {
		k.append(1, [2]string{"a", fmt.Sprint(i)})
	}
	k.seal(1)
	mustClean(t, k.l, policy(k.l))
	for _, row := range []struct {
		offset, upTo, first, next int64
		maxBytes                  int
	}{{0, 21, 19, 20, 1}, {7, 21, 19, 20, 61}, {7, 21, 19, 20, 1000}, {0, 19, 0, 19, 1000}, {19, 21, 19, 20, 1}, {20, 21, 20, 21, 1}} {
		info, err := k.l.ReadWith(partlog.ReadRequest{
			Offset: row.offset, MaxBytes: row.maxBytes, UpTo: row.upTo, MinOneBatch: true, SkipEmpty: true,
		})
		if err != nil || info.FirstOffset != row.first || info.NextOffset != row.next || firstOf(info.Records) != row.first {
			t.Errorf("%+v: got %d to %d, %v", row, info.FirstOffset, info.NextOffset, err)
		}
	}
}

// kafka-go panics on two empty batches in a row, so consumers do not get them. Followers get all of them.
func TestClientsGetNoEmptyBatches(t *testing.T) {
	k := newKeyedLog(t)
	k.append(1, [2]string{"a", "1"})
	for epoch := range int32(4) {
		k.append(2+epoch, [2]string{"b", fmt.Sprint(epoch)})
	}
	k.append(7, [2]string{"c", "1"})
	k.append(8, [2]string{"b", "-"})
	k.l.SetSegmentBytes(1 << 20)
	k.seal(8)
	mustClean(t, k.l, policy(k.l))
	for _, upTo := range []int64{2, 4, 5, 7, k.l.EndOffset()} {
		for offset := int64(0); offset < upTo; {
			info, err := k.l.ReadWith(partlog.ReadRequest{Offset: offset, MaxBytes: 1000, UpTo: upTo, MinOneBatch: true, SkipEmpty: true})
			if err != nil || info.NextOffset <= offset {
				t.Fatalf("read at %d: %+v, %v", offset, info, err)
			}
			batches, empty := 0, 0
			for b, err := range recordbatch.Split(info.Records) {
				if err != nil {
					t.Fatal(err)
				}
				h, err := recordbatch.Parse(b)
				if err != nil {
					t.Fatal(err)
				}
				batches++
				if h.RecordCount == 0 {
					empty++
				}
			}
			if batches == 0 || empty > 0 && batches > 1 {
				t.Errorf("up to %d, read at %d: %d batches, %d of them without records", upTo, offset, batches, empty)
			}
			offset = info.NextOffset
		}
	}
	if got := show(t, k.l); strings.Count(got, ":\n") < 4 {
		t.Errorf("the log holds no batches without records:\n%s", got)
	}
}

// A tombstone stays for TombstoneAge after its first compaction (KIP-534), and as long as KeepTombstones is set.
func TestTombstonesStayForAWhile(t *testing.T) {
	k := newKeyedLog(t)
	now := clock
	if err := k.l.Close(); err != nil {
		t.Fatal(err)
	}
	k.opts.Now = func() time.Time { return now }
	k.l = mustOpen(t, k.opts)
	has := func(want bool) {
		t.Helper()
		k.seal(1)
		mustClean(t, k.l, policy(k.l))
		k.check()
		if got := strings.Contains(show(t, k.l), " a="); got != want {
			t.Fatalf("after %s: tombstone is there: %v, want %v", now.Sub(clock), got, want)
		}
	}
	k.append(1, [2]string{"a", "1"})
	k.append(1, [2]string{"b", "1"}, [2]string{"a", "-"})
	now = now.Add(24 * time.Hour)
	has(true)
	now = now.Add(59 * time.Minute)
	has(true)
	now = now.Add(time.Minute)
	k.seal(1)
	kept := policy(k.l)
	kept.KeepTombstones = true
	mustClean(t, k.l, kept)
	if !strings.Contains(show(t, k.l), " a=") {
		t.Fatal("a tombstone went that a replica may not have")
	}
	has(false)
}

// The age of a tombstone counts from the first compaction that covers its offset.
func TestATombstoneBehindTheEndIsNotMet(t *testing.T) {
	k := newKeyedLog(t)
	k.append(1, [2]string{"a", "1"})
	k.append(1, [2]string{"a", "-"})
	k.seal(1)
	p := policy(k.l)
	p.UpTo, p.TombstoneAge = 1, 0
	mustClean(t, k.l, p)
	mustClean(t, k.l, policy(k.l))
	if got := show(t, k.l); !strings.HasPrefix(got, "0-0@1:\n1-1@1: a=\n") {
		t.Errorf("holds\n%s", got)
	}
}

// The epoch history must be rebuilt from the batches if its file is missing.
func TestLeaderEpochsAreFoundInACleanedLog(t *testing.T) {
	k := newKeyedLog(t)
	for epoch := range int32(12) {
		k.append(epoch, [2]string{"a", "1"}, [2]string{"b", "1"})
	}
	k.seal(12)
	mustClean(t, k.l, policy(k.l))
	if err := k.l.Flush(); err != nil {
		t.Fatal(err)
	}
	disk := k.disk.PowerCut()
	if err := disk.Remove(dir + "/leader-epochs"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	l := mustOpen(t, options(disk))
	for epoch := range int32(12) {
		if got, end := l.EndOffsetForEpoch(epoch); got != epoch || end != int64(2*epoch+2) {
			t.Errorf("leader epoch %d: got (%d, %d)", epoch, got, end)
		}
	}
}

// Offsets that are written again after a truncation count as dirty, also after a restart.
func TestWhatIsCutIsDirtyAgain(t *testing.T) {
	k := newKeyedLog(t)
	for i := range 20 {
		k.append(1, [2]string{fmt.Sprint("k", i), "1"})
	}
	k.seal(1)
	mustClean(t, k.l, policy(k.l))
	if err := k.l.TruncateTo(10); err != nil {
		t.Fatal(err)
	}
	k.book = k.book.below(10)
	for i := range 12 {
		k.append(2, [2]string{"same", fmt.Sprint(i)})
	}
	if err := k.l.Close(); err != nil {
		t.Fatal(err)
	}
	k.l = mustOpen(t, k.opts)
	if got := k.l.CleanedOffset(); got != 10 {
		t.Fatalf("clean up to %d", got)
	}
	k.seal(2)
	mustClean(t, k.l, policy(k.l))
	k.check()
	if got := show(t, k.l); strings.Count(got, "same=") != 1 {
		t.Errorf("holds\n%s", got)
	}
}

// Clean stops at the high watermark, at MinLag and at MaxKeys. The next call continues there.
func TestCleanStopsWhereItMust(t *testing.T) {
	fill := func() *keyedLog {
		k := newKeyedLog(t)
		for i := range 30 {
			k.append(1, [2]string{fmt.Sprint("k", i%10), fmt.Sprint(i)})
		}
		return k
	}
	t.Run("high watermark", func(t *testing.T) {
		k := fill()
		p := policy(k.l)
		p.UpTo = 17
		if done := mustClean(t, k.l, p); done.UpTo != 17 {
			t.Fatalf("cleaned up to %d", done.UpTo)
		}
		got := show(t, k.l)
		if !strings.Contains(got, "17-17@1: k7=17\n") || strings.Contains(got, "k6=6\n") || !strings.Contains(got, "k7=7\n") {
			t.Errorf("holds\n%s", got)
		}
		k.check()
	})
	t.Run("young", func(t *testing.T) {
		k := fill()
		p := policy(k.l)
		p.MinLag = time.Minute
		if done := mustClean(t, k.l, p); done.UpTo != 0 || done.BytesBefore != 0 {
			t.Fatalf("%+v", done)
		}
	})
	t.Run("memory", func(t *testing.T) {
		k := fill()
		p := policy(k.l)
		p.MaxKeys = 4
		for passes, upTo := 0, int64(0); ; passes++ {
			done := mustClean(t, k.l, p)
			k.check()
			if done.UpTo == upTo {
				if passes < 5 || upTo < 20 {
					t.Fatalf("%d passes up to %d", passes, upTo)
				}
				return
			}
			upTo = done.UpTo
		}
	})
}

// Duplicate detection must also work without a producer snapshot.
func TestRepeatsAreKnownAfterACleaning(t *testing.T) {
	k := newKeyedLog(t)
	var sent [][]byte
	for i := range 12 {
		b := keyed(t, recordbatch.BuildOptions{Producer: &recordbatch.Producer{ID: 9, BaseSequence: int32(2 * i)}},
			[2]string{"a", "1"}, [2]string{"b", "2"})
		sent = append(sent, bytes.Clone(b))
		mustAppend(t, k.l, b, 1)
	}
	k.seal(1)
	mustClean(t, k.l, policy(k.l))
	k.disk = k.disk.Kill()
	names, err := k.disk.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, ".snapshot") {
			if err := k.disk.Remove(dir + "/" + name); err != nil {
				t.Fatal(err)
			}
		}
	}
	k.opts.FS, k.opts.Files = k.disk, vfs.NewFileBudget(8)
	k.l = mustOpen(t, k.opts)
	for i, b := range sent[7:] {
		if info := mustAppend(t, k.l, b, 1); !info.Duplicate || info.BaseOffset != int64(14+2*i) {
			t.Errorf("batch %d, sent again, answers %+v", 7+i, info)
		}
	}
}

// The model's check must fail for a log with missing records.
func TestTheBookFindsWhatIsMissing(t *testing.T) {
	for name, drop := range map[string]func(offset int64) bool{
		"the last record of a key": func(offset int64) bool { return offset == 37 },
		"a tombstone alone":        func(offset int64) bool { return offset == 39 },
	} {
		t.Run(name, func(t *testing.T) {
			k := newKeyedLog(t)
			for i := range 39 {
				k.append(1, [2]string{fmt.Sprint("k", i%3), fmt.Sprint(i)})
			}
			k.append(1, [2]string{"k0", "-"})
			k.seal(1)
			p := policy(k.l)
			filter := p.Filter
			p.Filter = func(b []byte, horizonMs int64, keep func(int64, []byte, bool) bool) ([]byte, error) {
				return filter(b, horizonMs, func(offset int64, key []byte, tombstone bool) bool {
					return !drop(offset) && (keep(offset, key, tombstone) || offset == 36)
				})
			}
			mustClean(t, k.l, p)
			if err := k.book.check(k.l); err == nil {
				t.Errorf("nothing is missed in\n%s", show(t, k.l))
			}
		})
	}
}

// Lookups by time must skip empty batches.
func TestTimesAreFoundInACleanedLog(t *testing.T) {
	k := newKeyedLog(t)
	for i := range 20 {
		k.append(1, [2]string{"a", fmt.Sprint(i)}, [2]string{"b", fmt.Sprint(i)})
	}
	k.seal(1)
	mustClean(t, k.l, policy(k.l))
	if offset, _, _, ok, err := k.l.OffsetForTimestamp(clock.UnixMilli()); offset != 38 || !ok || err != nil {
		t.Errorf("the first record is at %d, %v, %v", offset, ok, err)
	}
	if offset, _, _, ok, err := k.l.MaxTimestampOffset(); offset != 39 || !ok || err != nil {
		t.Errorf("the newest record is at %d, %v, %v", offset, ok, err)
	}
}
