package partlog_test

import (
	"bytes"
	"errors"
	"math"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
)

// eachFlip calls check for a log in which one bit is flipped, for two bits of each byte. whole is the original segment.
func eachFlip(t *testing.T, check func(x *txnLog, at int, whole []byte)) {
	for i := 0; ; i++ {
		x := newTxnLog(t)
		x.write(1, "a", "b", "c")
		x.end(1, abort)
		x.write(2, "d")
		whole := get(t, x.disk, firstSegment)
		if i/2 == len(whole) {
			return
		}
		damaged := bytes.Clone(whole)
		damaged[i/2] ^= 2 << (i % 2 * 4)
		put(t, x.disk, firstSegment, damaged)
		check(x, i/2, whole)
	}
}

func TestNoReadReturnsAFlippedBit(t *testing.T) {
	eachFlip(t, func(x *txnLog, at int, whole []byte) {
		var got []byte
		var info partlog.ReadInfo
		var err error
		for range 4 {
			info, err = x.l.Read(info.NextOffset, 1<<20, math.MaxInt64, true)
			got = append(got, info.Records...)
		}
		var d *partlog.Damage
		if !errors.Is(err, partlog.ErrCorruptBatch) || !bytes.HasPrefix(whole, got) ||
			!errors.As(x.l.Verify(0, 5), &d) || d.Offset != info.NextOffset {
			t.Fatalf("byte %d: read %d bytes up to offset %d: %v; Verify found %v", at, len(got), info.NextOffset, err, d)
		}
		if _, _, _, _, err := x.l.OffsetForTimestamp(0); (err != nil) != (d.Offset == 0) {
			t.Fatalf("byte %d: the lookup of the first record returned %v", at, err)
		}
	})
}

func TestRecoveryKeepsNoFlippedBitAndItsMarkOutlivesACrash(t *testing.T) {
	eachFlip(t, func(x *txnLog, at int, whole []byte) {
		epoch, _ := x.l.LatestEpoch()
		var saved bytes.Buffer
		x.opts.EpochLimit, x.opts.SaveTail = epoch+1, func(tail partlog.IntactTail) error { return tail.Write(&saved) }
		x.kill()
		x.kill()
		if !x.l.Cut() || !bytes.HasPrefix(whole, get(t, x.disk, firstSegment)) {
			t.Fatalf("byte %d: cut %t, end offset %d", at, x.l.Cut(), x.l.EndOffset())
		}
		if x.l.EndOffset() < 4 && !bytes.HasSuffix(saved.Bytes(), whole[len(whole)-50:]) {
			t.Fatalf("byte %d: the last batch was not saved", at)
		}
	})
}

func TestAReplayReportsAWrongChecksumAndGoesOn(t *testing.T) {
	x := newTxnLog(t)
	x.write(1, "a")
	x.end(1, commit)
	x.must(x.l.Close())
	segment := get(t, x.disk, firstSegment)
	segment[65] ^= 1
	put(t, x.disk, firstSegment, segment)
	x.must(x.disk.Remove(dir + "/" + x.files(".snapshot")[0]))
	suspect := partlog.NoOffset
	x.opts.Suspect = func(_ [16]byte, _ int32, offset int64) { suspect = offset }
	if l := mustOpen(t, x.opts); suspect != 0 || l.LastStableOffset(2) != 2 {
		t.Errorf("suspect offset %d, last stable offset %d", suspect, l.LastStableOffset(2))
	}
}
