package partlog_test

import (
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// claiming returns a batch of two records at time ts with the given max timestamp in its header.
func claiming(t fatalf, ts, newest int64) []byte {
	b := batchOf(t, 2, 40, ts, nil)
	recordbatch.SetMaxTimestamp(b, newest)
	return b
}

// With retention.ms=0 or retention.bytes=0, the active segment is deleted too.
func TestARetentionOfZeroKeepsNothing(t *testing.T) {
	for name, policy := range map[string]partlog.RetentionPolicy{
		"age": {Age: 0, Bytes: -1}, "size": {Age: -1, Bytes: 0}, "both": {},
	} {
		l := newLog(t)
		fill(t, l, 7, 0)
		policy.UpTo = l.EndOffset()
		if _, err := l.Retain(policy, clock.Add(2*time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		if l.StartOffset() != l.EndOffset() || l.SizeBytes() != 0 {
			t.Errorf("%s: offsets %d to %d and %d bytes are left", name, l.StartOffset(), l.EndOffset(), l.SizeBytes())
		}
	}
}

// As in Kafka, the time of the file counts only for records without a timestamp.
func TestRetentionGoesByTheTimestampsOfTheRecords(t *testing.T) {
	const day = 24 * time.Hour
	written := clock
	ms := written.UnixMilli()
	for _, row := range []struct {
		name  string
		batch []byte
		// gone is the age at which the segment is deleted.
		gone time.Duration
	}{
		{"records without a time", claiming(t, -1, -1), day},
		{"a month ahead", batchOf(t, 2, 40, ms+30*day.Milliseconds(), nil), 31 * day},
		{"an hour ahead", batchOf(t, 2, 40, written.Add(time.Hour).UnixMilli(), nil), day + time.Hour},
	} {
		for _, reopened := range []bool{false, true} {
			disk := newDisk()
			disk.SetClock(func() time.Time { return written })
			l := mustOpen(t, small(disk))
			for range 6 {
				mustAppend(t, l, append([]byte(nil), row.batch...), 0)
			}
			if reopened {
				l = closeAndOpen(t, disk, l)
			}
			policy := partlog.RetentionPolicy{Age: day, Bytes: -1, UpTo: l.EndOffset()}
			blocked := false
			policy.Blocked = func(time.Time, int64) { blocked = true }
			if _, err := l.Retain(policy, written); err != nil || blocked != (row.gone > 2*day) {
				t.Errorf("%s: reported as blocked: %t, %v", row.name, blocked, err)
			}
			for _, look := range []struct {
				age  time.Duration
				gone bool
			}{{row.gone - time.Minute, false}, {row.gone + time.Minute, true}} {
				if _, err := l.Retain(policy, written.Add(look.age)); err != nil {
					t.Fatal(err)
				}
				if gone := l.StartOffset() == l.EndOffset(); gone != look.gone || !gone && l.StartOffset() != 0 {
					t.Errorf("%s, reopened %v: after %s it begins at %d of %d",
						row.name, reopened, look.age, l.StartOffset(), l.EndOffset())
				}
			}
		}
	}
}

func closeAndOpen(t testing.TB, disk *partlogtest.CrashFS, l *partlog.Log) *partlog.Log {
	t.Helper()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return mustOpen(t, small(disk))
}

func TestADamagedRecordCountDoesNotMakeRetentionDelete(t *testing.T) {
	disk := newDisk()
	disk.SetClock(func() time.Time { return clock })
	opts := options(disk)
	opts.SegmentBytes = 100
	l := mustOpen(t, opts)
	mustAppend(t, l, claiming(t, -1, -1), 0)
	mustAppend(t, l, batchOf(t, 2, 40, 1000, nil), 0)
	segment := get(t, disk, firstSegment)
	segment[recordbatch.HeaderBytes-1] ^= 2
	put(t, disk, firstSegment, segment)
	_, err := l.Retain(partlog.RetentionPolicy{Age: time.Hour, Bytes: -1, UpTo: l.EndOffset()}, clock)
	if err != nil || l.StartOffset() != 0 {
		t.Errorf("the log starts at %d: %v", l.StartOffset(), err)
	}
}
