package partlog_test

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// meteredDisk counts the bytes that are read from segments.
type meteredDisk struct {
	vfs.FS
	read int64
}

type meteredFile struct {
	vfs.File
	disk *meteredDisk
}

func (d *meteredDisk) Open(name string, create bool) (vfs.File, error) {
	f, err := d.FS.Open(name, create)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return meteredFile{f, d}, nil
}

func (f meteredFile) ReadAt(b []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(b, at)
	f.disk.read += int64(n)
	return n, err
}

// openMetered opens the log on disk and applies retention, as a broker does at its start. It returns the bytes read.
func (x *txnLog) openMetered(disk *partlogtest.CrashFS) int64 {
	metered := &meteredDisk{FS: disk}
	x.disk, x.opts.FS, x.opts.Files = disk, metered, vfs.NewFileBudget(8)
	x.l = mustOpen(x.t, x.opts)
	x.retain()
	return metered.read
}

// grow appends about the given size, and returns the exact one. Producer 1 aborts a transaction after each large batch
// of producer 9.
func (x *txnLog) grow(size int64, valueBytes int) int64 {
	before := x.l.SizeBytes()
	for x.l.SizeBytes() < before+size {
		producer := &recordbatch.Producer{ID: 9, BaseSequence: x.producer(9).LastSequence + 1}
		epoch, _ := x.l.LatestEpoch()
		mustAppend(x.t, x.l, batchOf(x.t, 1, valueBytes, clock.UnixMilli()+x.l.EndOffset(), producer), epoch)
		x.write(1, "aborted")
		x.end(1, abort)
	}
	return x.l.SizeBytes() - before
}

func (x *txnLog) checkpoint() {
	x.must(x.l.Flush())
	x.retain()
}

// state describes everything that recovery derives from the batches.
func (x *txnLog) state() string {
	var out strings.Builder
	end := x.l.EndOffset()
	fmt.Fprintln(&out, end, x.l.LastStableOffset(end), x.l.LastRecordEpoch(), x.l.ActiveProducers())
	for offset := x.l.StartOffset(); offset < end; offset += 1 + end/16 {
		info, err := x.l.ReadWith(partlog.ReadRequest{
			Offset: offset, MaxBytes: 2000, UpTo: math.MaxInt64, MinOneBatch: true, ListAborted: true,
		})
		found, _, _, _, timeErr := x.l.OffsetForTimestamp(clock.UnixMilli() + offset)
		x.must(errors.Join(err, timeErr))
		fmt.Fprintln(&out, info.FirstOffset, info.NextOffset, info.Aborted, found, x.l.EpochAt(offset))
	}
	return out.String()
}

func TestRecoveryReadsWhatFollowsTheRecoveryPointOnce(t *testing.T) {
	t.Parallel()
	// Each story moves the recovery point to the end of a log of 1 MiB, and returns the bytes that it appends afterwards.
	stories := map[string]func(x *txnLog, valueBytes int) int64{
		"checkpoint":             func(x *txnLog, n int) int64 { x.checkpoint(); return x.grow(1<<20, n) },
		"append after the flush": func(x *txnLog, n int) int64 { x.must(x.l.Flush()); x.grow(1, n); x.retain(); return 0 },
		"idle":                   func(x *txnLog, _ int) int64 { x.checkpoint(); return 0 },
		"roll":                   func(x *txnLog, n int) int64 { x.checkpoint(); x.l.SetSegmentBytes(3 << 19); return x.grow(1<<20, n) },
		"checkpoint after a roll": func(x *txnLog, n int) int64 {
			x.l.SetSegmentBytes(3 << 19)
			x.grow(1<<20, n)
			x.retain()
			return x.grow(1, n)
		},
		"truncation": func(x *txnLog, n int) int64 {
			x.checkpoint()
			kept, end := x.grow(1, n), x.l.EndOffset()
			x.grow(1, n)
			x.must(x.l.TruncateTo(end))
			return kept
		},
		"clean start": func(x *txnLog, _ int) int64 {
			partlog.PrepareClose([]*partlog.Log{x.l}, 1)
			x.must(x.l.Close())
			if read := x.openMetered(x.disk); read > 0 {
				x.t.Fatalf("a clean start read %d bytes of the segment", read)
			}
			return x.grow(1000, 100)
		},
	}
	for name, story := range stories {
		for _, valueBytes := range []int{5000, 150_000, 300_000} {
			t.Run(fmt.Sprint(name, "/", valueBytes), func(t *testing.T) {
				x := newTxnLog(t)
				x.write(2, "open")
				x.grow(1<<20, valueBytes)
				written := story(x, valueBytes)
				want := x.state()
				for crash := range 2 {
					// One seek window finds the end of the saved prefix.
					if read, most := x.openMetered(x.disk.Kill()), written+written/50+8<<10; read > most {
						t.Errorf("crash %d: read %d bytes, want at most %d for the %d after the recovery point",
							crash, read, most, written)
					}
					if got := x.state(); got != want || x.l.Recovered().CutAt != partlog.NoOffset {
						t.Fatalf("crash %d: %s\n%s\nbefore the crash:\n%s", crash, x.l.Recovered(), got, want)
					}
				}
			})
		}
	}
}

func TestRecoveryAfterACleanStartWritesNothing(t *testing.T) {
	x := newTxnLog(t)
	x.grow(20_000, 1000)
	x.must(x.l.Close())
	x.openMetered(x.disk)
	x.grow(1, 1000)
	disk := x.disk.Kill()
	if x.openMetered(disk); disk.Ops() != 0 || !x.l.Recovered().Unclean {
		t.Fatalf("%d changes of the disk: %s", disk.Ops(), x.l.Recovered())
	}
}

// Without its index files, recovery saves a snapshot of records that are not flushed. The power cut then returns the
// segment to the size in its clean mark. The snapshot must go, or it would describe the next records.
func TestAPowerCutDoesNotReviveACleanMarkBesideANewerSnapshot(t *testing.T) {
	x := newTxnLog(t)
	x.must(x.l.TruncateFullyAndStartAt(100))
	x.grow(20_000, 1000)
	x.must(x.l.Close())
	x.openMetered(x.disk)
	x.write(2, "lost")
	x.must(x.disk.Remove(dir + "/00000000000000000100.index"))
	x.openMetered(x.disk.Kill())
	before := x.files(".snapshot")
	x.openMetered(x.disk.PowerCut())
	if after := x.files(".snapshot"); len(before) != 2 || len(after) != 1 {
		t.Fatalf("the log ends at %d with the snapshots %v, and had %v", x.l.EndOffset(), after, before)
	}
}

// Each story replaces the batches of a saved prefix with others of the same sizes and offsets, but with later
// timestamps.
func TestASavedPrefixDoesNotOutliveItsBatches(t *testing.T) {
	const index, snapshot = "00000000000000000000.index", "00000000000000000008.snapshot"
	appendAt := func(x *txnLog, ts int64) {
		for x.l.EndOffset() < 8 {
			mustAppend(t, x.l, batchOf(t, 1, 3000, ts, nil), 0)
		}
	}
	// commitAll moves the recovery point to the end without saving the state.
	commitAll := func(x *txnLog) { x.must(errors.Join(x.l.Flush(), x.l.SetStartOffset(1))) }
	for name, test := range map[string]struct {
		// lose shortens the log. back has the files that return afterwards, as if their deletion had not happened.
		lose   func(x *txnLog)
		back   []string
		commit bool
	}{
		"truncation": {func(x *txnLog) { x.must(x.l.TruncateTo(2)) }, []string{snapshot}, true},
		"damage": {func(x *txnLog) {
			edit(t, x.disk, firstSegment, func(b []byte) []byte { return b[:7000] })
			x.openMetered(x.disk.Kill())
		}, []string{snapshot}, true},
		"above the recovery point": {func(x *txnLog) { x.must(x.l.TruncateTo(2)) }, []string{index, snapshot}, false},
		"an older build":           {func(x *txnLog) { x.must(x.l.TruncateTo(2)) }, []string{index}, true},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTxnLog(t)
			appendAt(x, 100)
			x.checkpoint()
			old := map[string][]byte{}
			for _, file := range test.back {
				old[file] = get(t, x.disk, file)
			}
			x.opts.IndexIntervalBytes = 1 << 20 // no further state is due
			test.lose(x)
			if appendAt(x, 200); test.commit {
				commitAll(x)
			}
			for file, raw := range old {
				put(t, x.disk, file, raw)
			}
			x.openMetered(x.disk.Kill())
			if offset, _, _, ok, err := x.l.OffsetForTimestamp(200); err != nil || !ok || offset != 2 {
				t.Fatalf("the first new record is at offset %d (found: %t, %v), want 2", offset, ok, err)
			}
		})
	}
}

func TestRecoveryKeepsTheEpochOfDeletedRecords(t *testing.T) {
	x := newTxnLog(t)
	mustAppend(t, x.l, batchOf(t, 3, 3000, 1, nil), 4)
	x.checkpoint()
	x.must(errors.Join(x.l.SetStartOffset(3), x.l.Close()))
	edit(t, x.disk, firstSegment, func(b []byte) []byte { return append(b, "torn"...) })
	if l := mustOpen(t, options(x.disk.Kill())); l.LastRecordEpoch() != 4 || l.Recovered().CheckedBytes != 0 {
		t.Fatalf("the last record has epoch %d, want 4: %s", l.LastRecordEpoch(), l.Recovered())
	}
}

// Retention has deleted the producer's batch, so only the snapshot at the start of the segment has its state.
func TestCheckpointsKeepTheSnapshotOfTheLastRoll(t *testing.T) {
	x := newTxnLog(t)
	x.write(2, "open")
	x.seal()
	base := x.l.EndOffset()
	x.must(x.l.SetStartOffset(base))
	for range 8 {
		x.grow(1, 5000)
		x.checkpoint()
	}
	x.must(x.l.TruncateTo(base + 1))
	if names := dump(t, x.disk); x.producer(2).ID != 2 || x.l.Segments() != 1 {
		t.Fatalf("%d segments, producers %v, %d snapshots",
			x.l.Segments(), x.l.ActiveProducers(), strings.Count(names, ".snapshot"))
	}
}

func TestCheckpointsWriteFewerIndexesThanRecords(t *testing.T) {
	x := newTxnLog(t)
	x.grow(4<<20, 5000)
	x.checkpoint()
	indexBytes := len(get(t, x.disk, "00000000000000000000.index"))
	saves, written := 0, int64(0)
	x.disk.Hook(func(op partlogtest.Op) error {
		if op.Kind == "rename" && strings.HasSuffix(op.Name, ".index") {
			saves++
		}
		return nil
	})
	for range 10 {
		written += x.grow(1, 5000)
		x.checkpoint()
	}
	if saves == 0 || int64(saves*indexBytes) > written {
		t.Fatalf("%d saves of %d bytes for %d bytes of records", saves, indexBytes, written)
	}
}

// The crash loses the snapshot that roll took. Retention then deletes the batch that opened the transaction.
func TestRecoveryTakesTheSnapshotOfTheLastRollAgain(t *testing.T) {
	x := newTxnLog(t)
	x.write(2, "open")
	x.seal()
	x.kill()
	x.must(x.l.SetStartOffset(1))
	x.retain()
	if x.kill(); x.l.Segments() != 1 || x.producer(2).TxnFirstOffset != 0 {
		t.Fatalf("%d segments, producers %v", x.l.Segments(), x.l.ActiveProducers())
	}
}

// PrepareClose replaces the files of a saved prefix with those of the whole segment.
func TestATruncationAfterPrepareCloseDeletesTheIndex(t *testing.T) {
	x := newTxnLog(t)
	x.grow(1, 5000)
	x.checkpoint()
	end := x.l.EndOffset()
	x.grow(1, 5000)
	partlog.PrepareClose([]*partlog.Log{x.l}, 1)
	if x.must(x.l.TruncateTo(end)); len(x.files("index"))+len(x.files(".aborted")) > 0 {
		t.Fatalf("the files %v describe removed batches", x.files("index"))
	}
}
