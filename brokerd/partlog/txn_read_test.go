package partlog_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

func TestTheLastStableOffsetWaitsForTheMarkersReplication(t *testing.T) {
	x := newTxnLog(t)
	x.write(-1, "plain")
	x.write(1, "a")
	x.write(2, "b")
	x.end(1, commit)
	x.write(3, "c")
	x.end(3, commit)
	x.end(2, abort)
	for _, state := range []string{"running", "closed and opened", "replayed"} {
		for high, want := range []int64{0, 1, 1, 1, 2, 2, 2, 7} {
			if got := x.l.LastStableOffset(int64(high)); got != want {
				t.Errorf("I25: %s: the last stable offset is %d at high watermark %d, want %d", state, got, high, want)
			}
		}
		x.must(x.l.Close())
		if x.kill(); state != "running" {
			x.kill(".snapshot")
		}
	}
}

func TestTheListHasTheAbortedTransactionsThatOverlapTheRead(t *testing.T) {
	x := newTxnLog(t)
	x.write(1, "a") // 0
	x.write(2, "b")
	x.end(2, abort)
	x.write(3, "c") // 3
	x.end(4, abort) // ends nothing
	x.seal()
	x.seal()
	x.write(2, "d") // 7
	x.end(2, abort)
	x.end(3, abort)
	x.seal()
	x.end(1, abort) // 11
	for range 2 {
		for _, c := range []struct {
			from, to int64
			want     string
		}{{0, 1, "[{1 0}]"}, {0, 5, "[{1 0} {2 1} {3 3}]"}, {
			2, 3, "[{1 0} {2 1}]",
		}, {3, 5, "[{1 0} {3 3}]"}, {5, 6, "[]"}, {9, 10, "[{1 0} {3 3}]"}} {
			info, err := x.l.ReadWith(partlog.ReadRequest{Offset: c.from, UpTo: c.to, MaxBytes: everything, ListAborted: true})
			if got := fmt.Sprint(info.Aborted); err != nil || got != c.want {
				t.Errorf("offsets %d to %d have the list %s, want %s: %v", c.from, c.to, got, c.want, err)
			}
		}
		x.retain() // the second round reads the files
	}
}

func TestDeletionCanCutIntoAnOpenTransaction(t *testing.T) {
	x := newTxnLog(t)
	x.write(1, "a")
	x.seal()
	x.write(1, "b")
	x.must(x.l.SetStartOffset(1))
	x.retain()
	x.kill()
	stable, first := x.l.LastStableOffset(3), x.producer(1).TxnFirstOffset
	if stable != 1 || first != 0 || x.l.Segments() != 1 {
		t.Fatalf("the last stable offset is %d, and the transaction begins at %d", stable, first)
	}
	x.end(1, abort)
	x.wantCommitted("end=1")
}

// The segment gets its old size back, so only the deletion of the file keeps the old entry out.
func TestATruncatedAbortIsForgotten(t *testing.T) {
	x := newTxnLog(t)
	x.write(1, "a")
	x.end(1, abort)
	x.seal()
	x.retain()
	x.must(x.disk.SyncDevice(dir))
	x.must(x.l.TruncateTo(1))
	if stable := x.l.LastStableOffset(1); stable != 0 {
		t.Fatalf("the last stable offset is %d, but the transaction is open again", stable)
	}
	x.end(1, commit)
	x.seal()
	x.must(x.l.Flush())
	x.disk = x.disk.PowerCut()
	x.kill()
	x.wantCommitted("a=0 end=2")
}

// The replica must still flush what a killed process has left in the page cache.
func TestTheTransactionalEndSurvivesAKill(t *testing.T) {
	x := newTxnLog(t)
	for i, step := range []func(){func() {}, func() { x.write(1, "a") }, func() { x.end(1, commit) }} {
		step()
		before := x.l.TransactionalEnd()
		x.kill()
		if after := x.l.TransactionalEnd(); before != int64(i) || after != before {
			t.Errorf("the transactional end is %d, and %d after a kill; want %d", before, after, i)
		}
	}
}

func TestALostIndexOfAbortsIsRebuilt(t *testing.T) {
	const name = "00000000000000000002.aborted"
	build := func() *txnLog {
		x := newTxnLog(t)
		x.write(1, "a")
		x.seal()
		x.seal()
		x.end(1, abort)
		x.seal()
		x.must(x.l.Close())
		return x
	}
	x := build()
	good := get(t, x.disk, name)
	for _, content := range [][]byte{nil, good[:len(good)-1], get(t, x.disk, "00000000000000000000.aborted")} {
		x := build()
		if put(t, x.disk, name, content); content == nil {
			x.kill(".aborted", ".snapshot")
		}
		x.kill()
		x.wantCommitted("end=1 end=2 end=4")
		if x.retain(); !bytes.Equal(get(t, x.disk, name), good) || len(x.files(".aborted")) != 2 {
			t.Errorf("the checkpoint left %q, with %x instead of %x", x.files(".aborted"), get(t, x.disk, name), good)
		}
	}

	// The rebuild must not trust a marker whose type has flipped.
	segment := get(t, x.disk, "00000000000000000002.log")
	segment[len(segment)-9] ^= 1
	if m, err := recordbatch.ParseMarker(segment[len(segment)-recordbatch.MarkerBytes:]); err != nil || !m.Commit {
		t.Fatalf("the test flips the wrong bit: %+v, %v", m, err)
	}
	put(t, x.disk, "00000000000000000002.log", segment)
	x.kill(".aborted")
	_, err := consume(x.l, partlog.ReadRequest{UpTo: x.l.EndOffset()})
	wantError(t, err, partlog.ErrCorruptBatch)
}

// The test is at two limits: the aborts of a segment, and the ended transactions of a replay.
func TestManyAbortsStartANewSegment(t *testing.T) {
	t.Parallel()
	const aborts = 1 << 16
	x := newTxnLog(t)
	data, marker := txnBatch(t, tv1(0, recordbatch.NoSequence),
		[2]string{"k", "v"}), recordbatch.Marker{ProducerID: 1}.Batch(0)
	var batches []byte
	for i := range int64(aborts) {
		batches = append(append(batches, stamped(data, 2*i, 0)...), stamped(marker, 2*i+1, 0)...)
	}
	_, err := x.l.AppendAsFollower(batches, 0)
	x.must(err)
	x.write(1, "a")
	x.end(1, commit)
	x.retain()
	if n := x.l.Segments(); n != 2 {
		t.Fatalf("the log has %d segments", n)
	}
	for high, most := range map[int64]int64{1: 0, 1001: 1000, 2*aborts + 1: 2 * aborts} {
		if stable := x.l.LastStableOffset(high); stable > most || high > aborts*3/2 && stable != most {
			t.Errorf("the last stable offset is %d at high watermark %d", stable, high)
		}
	}
	found, err := consume(x.l, partlog.ReadRequest{Offset: 2*aborts - 1000, MaxBytes: everything, UpTo: x.l.EndOffset()})
	if err != nil || len(found) != 1 || found[0].key != "a" {
		t.Errorf("a consumer reads %d records: %v", len(found), err)
	}
}

func TestCompactionFollowsTheMarkers(t *testing.T) {
	x := newTxnLog(t)
	x.write(-1, "a", "b", "c")
	x.write(1, "a")
	x.write(2, "b")
	x.write(3, "c")
	x.seal()
	x.end(1, abort) // in the active segment
	x.end(2, commit)
	p := x.cleanPolicy(x.l.EndOffset())
	p.UpTo = x.l.EndOffset() // as if a truncation had reopened the third transaction
	mustClean(t, x.l, p)
	if got, want := show(t, x.l), "0-2@0: a=0 c=2\n3-3@0:\n4-4@0: b=4\n5-5@0: c=5\n"; got[:len(want)] != want {
		t.Errorf("the log has\n%swant\n%s", got, want)
	}
}

func TestAMarkerOutlivesItsRecords(t *testing.T) {
	x := newTxnLog(t)
	wantMarkers := func(when string, want ...int64) {
		t.Helper()
		if got := x.markers(); !slices.Equal(got, want) {
			t.Fatalf("%s: the markers are at %v, want %v", when, got, want)
		}
	}
	x.write(1, "a")
	x.write(2, "b")
	x.seal()
	x.retain() // a snapshot in which both transactions are open
	x.end(1, abort)
	x.end(2, commit) // 4
	x.write(1, "c")
	x.end(1, commit) // 6
	x.end(2, abort)  // 7, ends nothing
	x.clean()
	wantMarkers("the aborted record has just been removed", 3, 4, 6, 7)

	p := x.cleanPolicy(x.l.EndOffset() + 1)
	p.KeepTombstones, x.now = true, x.now.Add(2*time.Hour)
	x.seal()
	mustClean(t, x.l, p)
	wantMarkers("a replica is away", 3, 4, 6, 7)

	x.clean()
	wantMarkers("the committed record is in an earlier segment", 4, 6, 7)
	x.kill() // replays the empty batch of the aborted transaction
	if open, _ := x.l.OpenTransactions(); open != 0 {
		t.Fatalf("%d transactions are open", open)
	}
	x.wantCommitted("b=1 c=5 end=9 end=10")

	x.write(-1, "b", "c")
	x.clean()
	x.now = x.now.Add(-90 * time.Minute)
	x.clean()
	wantMarkers("delete.retention.ms has not passed", 4, 6, 7)
	x.clean()
	wantMarkers("each producer keeps its newest marker", 6, 7)

	x.retain()
	x.now = x.now.Add(48 * time.Hour)
	x.clean()
	wantMarkers("the producers have expired")
	if x.retain(); len(x.files(".aborted")) != 0 {
		t.Errorf("a log without transactions has %q", x.files(".aborted"))
	}
	for _, batch := range readAll(t, x.l) {
		if h, err := recordbatch.Parse(batch); err != nil || h.IsControl() || h.IsTransactional() {
			t.Errorf("a placeholder has the header %+v: %v", h, err)
		}
	}
}

// A follower gets the records before the leader compacts them, and the marker afterwards. Its horizon may have passed.
func TestACopiedDeleteHorizonDoesNotRemoveANeededMarker(t *testing.T) {
	x := newTxnLog(t)
	x.write(1, "a")
	x.write(2, "b")
	for id, commit := range []bool{commit, abort} {
		marker, err := recordbatch.Filter(recordbatch.Marker{ProducerID: int64(id + 1), Commit: commit}.Batch(0),
			everything, 1, func(recordbatch.Record) bool { return true })
		x.must(err)
		_, err = x.l.AppendAsFollower(stamped(marker, x.l.EndOffset(), 0), 0)
		x.must(err)
	}
	x.end(1, abort)
	x.end(2, abort)
	for _, want := range [][]int64{{2, 3, 4, 5}, {2, 4, 5}} {
		if x.clean(); !slices.Equal(x.markers(), want) {
			t.Fatalf("the markers are at %v, want %v", x.markers(), want)
		}
	}
}

// compactedAcross reports whether one empty batch now covers offset and upTo, an earlier last stable offset. A read up
// to upTo then returns nothing. The consumer's next fetch has the current last stable offset, and gets the batch.
func compactedAcross(l *partlog.Log, offset, upTo int64) bool {
	info, err := l.Read(offset, 1, math.MaxInt64, true)
	if err != nil {
		return false
	}
	h, err := recordbatch.Parse(info.Records)
	return err == nil && h.RecordCount == 0 && h.LastOffset() >= upTo && h.LastOffset() < l.LastStableOffset(l.EndOffset())
}

// The readers take no lock, so each must get a list that fits its records while compaction replaces both.
func TestReadCommittedDuringCompaction(t *testing.T) {
	t.Parallel()
	x := newTxnLog(t)
	x.l.SetSegmentBytes(600)
	done := make(chan struct{})
	var readers sync.WaitGroup
	defer readers.Wait()
	defer close(done)
	for range 2 {
		readers.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				upTo := x.l.LastStableOffset(x.l.EndOffset())
				found, err := consume(x.l, partlog.ReadRequest{MaxBytes: 300, UpTo: upTo})
				if at, ok := errors.AsType[emptyReadError](err); ok && compactedAcross(x.l, int64(at), upTo) {
					err = nil
				}
				for i, e := range found {
					if e.key != fmt.Sprint("committed", i) {
						err = fmt.Errorf("record %d is %+v", i, e)
					}
				}
				if err != nil {
					t.Errorf("I25: %v", err)
					return
				}
			}
		})
	}
	for i := range 25 {
		x.write(1, "aborted")
		x.write(2, "aborted")
		x.end(1, abort)
		x.write(1, fmt.Sprint("committed", i))
		x.end(2, abort)
		x.end(1, commit)
		p := x.cleanPolicy(x.l.EndOffset())
		p.TombstoneAge = 0
		mustClean(t, x.l, p)
		x.retain()
	}
}

// A replay that skipped the damage would lose the marker, or forget the open transaction.
func TestDamageInsideATransactionStopsTheReplay(t *testing.T) {
	for _, start := range []int64{0, 2} {
		x := newTxnLog(t)
		x.write(1, "a")
		x.end(1, abort)
		x.seal()
		x.must(x.l.SetStartOffset(start))
		x.must(x.l.Close())
		segment := get(t, x.disk, firstSegment)
		clear(segment[len(segment)-recordbatch.MarkerBytes:])
		put(t, x.disk, firstSegment, segment)
		x.must(x.disk.Remove(dir + "/" + x.files(".snapshot")[0]))
		if _, err := partlog.Open(dir, x.opts); errors.Is(err, partlog.ErrCorruptBatch) != (start == 0) {
			t.Errorf("log start offset %d: %v", start, err)
		}
	}
}

// Segments below the log start offset stay until Retain deletes them, and a replay reads them.
func TestAMarkerOutlivesTheDeletedRecordsOnDisk(t *testing.T) {
	x := newTxnLog(t)
	x.write(1, "a")
	x.seal()
	x.end(1, commit)
	x.end(1, abort)
	x.must(x.l.SetStartOffset(1))
	x.clean()
	x.clean()
	if got := x.markers(); len(got) != 2 {
		t.Errorf("the markers are at %v", got)
	}
	x.retain()
	if x.clean(); len(x.markers()) != 1 {
		t.Errorf("after Retain, the markers are at %v", x.markers())
	}
}

// The only snapshot is from the middle of the transaction.
func TestRemovingAMarkerRemovesTheOlderSnapshots(t *testing.T) {
	x := newTxnLog(t)
	x.write(1, "a")
	x.seal()
	x.retain()
	x.end(1, abort)
	x.end(1, abort)
	x.clean()
	x.clean()
	if slices.Contains(x.markers(), 2) || len(x.files(".snapshot")) != 0 {
		t.Errorf("the markers are at %v, with the snapshots %q", x.markers(), x.files(".snapshot"))
	}
}
