package partlog_test

import (
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

func TestRetainByAge(t *testing.T) {
	l := newLog(t)
	for i := range 12 {
		mustAppend(t, l, batchOf(t, 2, 40, clock.Add(time.Duration(i)*time.Hour).UnixMilli(), nil), 0)
	}
	end := l.EndOffset()
	retain := func(policy partlog.RetentionPolicy, at time.Duration, wantStart int64) {
		t.Helper()
		if _, err := l.Retain(policy, clock.Add(at)); err != nil {
			t.Fatal(err)
		}
		if l.StartOffset() != wantStart {
			t.Fatalf("starts at %d, want %d", l.StartOffset(), wantStart)
		}
	}
	retain(partlog.RetentionPolicy{Age: -1, Bytes: -1, UpTo: end}, 1000*time.Hour, 0)
	retain(partlog.RetentionPolicy{Bytes: -1, Age: 24 * time.Hour, UpTo: end}, 24*time.Hour, 0)
	retain(partlog.RetentionPolicy{Bytes: -1, Age: 24 * time.Hour, UpTo: end}, 26*time.Hour, 0)
	retain(partlog.RetentionPolicy{Bytes: -1, Age: 24 * time.Hour, UpTo: end}, 27*time.Hour, 6)
	retain(partlog.RetentionPolicy{Bytes: -1, Age: 24 * time.Hour, UpTo: 11}, 1000*time.Hour, 6)
	retain(partlog.RetentionPolicy{Bytes: -1, Age: 24 * time.Hour, UpTo: end}, 1000*time.Hour, end)
	if l.SizeBytes() != 0 || l.Segments() != 1 {
		t.Fatalf("%d bytes in %d segments are left", l.SizeBytes(), l.Segments())
	}
	fill(t, l, 1, 0)
	if got := readAll(t, l); len(got) != 1 || firstOf(got[0]) != end {
		t.Fatal(describe(got))
	}
}

func TestRetainBySizeKeepsAtLeastThatMuch(t *testing.T) {
	l := newLog(t)
	fill(t, l, 20, 0)
	size := l.SizeBytes()
	deleted, err := l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: size / 2, UpTo: l.EndOffset()}, clock)
	if err != nil || deleted == 0 {
		t.Fatal(deleted, err)
	}
	if left := l.SizeBytes(); left < size/2 || left >= size/2+600 {
		t.Fatalf("%d bytes of %d are left", left, size)
	}
	if _, err := l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: 0, UpTo: l.EndOffset()}, clock); err != nil {
		t.Fatal(err)
	}
	if l.Segments() != 1 {
		t.Fatalf("%d segments", l.Segments())
	}
	_, err = l.Read(0, 1, 1, true)
	wantError(t, err, partlog.ErrOffsetOutOfRange)
}

func TestStartOffsetMovesUpOnly(t *testing.T) {
	disk := newDisk()
	l := mustOpen(t, small(disk))
	fill(t, l, 5, 2)
	wantError(t, l.SetStartOffset(11), partlog.ErrOffsetOutOfRange)
	for _, offset := range []int64{7, 3} {
		if err := l.SetStartOffset(offset); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, small(disk.PowerCut()))
	if l.StartOffset() != 7 {
		t.Fatalf("starts at %d", l.StartOffset())
	}
	if epoch, end := l.EndOffsetForEpoch(1); epoch != 1 || end != 7 {
		t.Fatalf("epoch history begins with (%d, %d)", epoch, end)
	}
}

// TestStoppedProducersAreForgotten bounds the state of producers (I20).
func TestStoppedProducersAreForgotten(t *testing.T) {
	now := clock
	opts := options(newDisk())
	opts.Now, opts.ProducerExpiration, opts.MaxProducers = func() time.Time { return now }, time.Hour, 10
	l := mustOpen(t, opts)
	send := func(id int64, sequence int32) error {
		batch := batchOf(t, 1, 1, clock.UnixMilli(), &recordbatch.Producer{ID: id, BaseSequence: sequence})
		_, err := l.Append(batch, 0, partlog.AppendOptions{})
		return err
	}
	for id := range int64(100) {
		now = now.Add(time.Millisecond)
		if err := send(id, 0); err != nil {
			t.Fatal(err)
		}
	}
	// The newest producer is still tracked, and an old one has been evicted.
	wantError(t, send(99, 7), partlog.ErrOutOfOrderSequence)
	if err := send(1, 7); err != nil {
		t.Fatalf("a forgotten producer starts where it likes: %v", err)
	}
	now = now.Add(2 * time.Hour)
	if _, err := l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: -1}, now); err != nil {
		t.Fatal(err)
	}
	if err := send(99, 7); err != nil {
		t.Fatalf("an expired producer starts where it likes: %v", err)
	}
}

// The producer state must survive retention and crashes, in either order.
func TestProducersOutliveTheirBatches(t *testing.T) {
	disk := newDisk()
	l := mustOpen(t, small(disk))
	send := func(sequence int32) error {
		batch := batchOf(t, 1, 10, clock.UnixMilli(), &recordbatch.Producer{ID: 3, BaseSequence: sequence})
		_, err := l.Append(batch, 0, partlog.AppendOptions{})
		return err
	}
	if err := send(0); err != nil {
		t.Fatal(err)
	}
	fill(t, l, 10, 0)
	disk = disk.Kill()
	l = mustOpen(t, small(disk))
	if _, err := l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: 0, UpTo: l.EndOffset()}, clock); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, small(disk.Kill()))
	wantError(t, send(5), partlog.ErrOutOfOrderSequence)
	if err := send(1); err != nil {
		t.Fatal(err)
	}
}

func TestARetryIsDetectedAfterTheWholeLogExpiredAndACrash(t *testing.T) {
	disk := newDisk()
	l := mustOpen(t, options(disk))
	batch := batchOf(t, 1, 10, clock.UnixMilli(), &recordbatch.Producer{ID: 3})
	mustAppend(t, l, batch, 0)
	if n, err := l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: 0, UpTo: 1}, clock); n != 1 || err != nil {
		t.Fatalf("Retain = %d, %v; want 1 deleted segment", n, err)
	}
	if info := mustAppend(t, mustOpen(t, options(disk.PowerCut())), batch, 0); !info.Duplicate {
		t.Errorf("the retry was appended again at offset %d", info.BaseOffset)
	}
}
