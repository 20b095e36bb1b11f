package partlog_test

import (
	"errors"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

func TestNextTimestampInEverySegment(t *testing.T) {
	l := newLog(t)
	for i := range int64(40) { // the record at each offset has the timestamp 1000 + offset
		mustAppend(t, l, batchOf(t, 3, 100, 1000+3*i, nil), 0)
	}
	if err := l.SetStartOffset(30); err != nil || l.Segments() < 3 {
		t.Fatal(err, l.Segments())
	}
	const upTo = 90
	for offset := range int64(130) {
		want := 1000 + max(offset, 30)
		if offset > 30 && offset%3 > 0 {
			want += 2 - offset%3 // the last record of the batch
		}
		if got, ok, err := l.NextTimestamp(offset, upTo); err != nil || ok != (offset < upTo) || ok && got != want {
			t.Errorf("offset %d: got %d, %t, %v, want %d", offset, got, ok, err, want)
		}
	}
}

func TestNextTimestampRefusesADamagedHeader(t *testing.T) {
	for position := range recordbatch.HeaderBytes {
		disk := newDisk()
		l := mustOpen(t, options(disk))
		mustAppend(t, l, batchOf(t, 1, 100, 1000, nil), 0)
		if _, _, err := l.NextTimestamp(0, 1); err != nil {
			t.Fatal(err)
		}
		segment := get(t, disk, firstSegment)
		segment[position] ^= 1
		put(t, disk, firstSegment, segment)
		if got, _, err := l.NextTimestamp(0, 1); !errors.Is(err, partlog.ErrCorruptBatch) {
			t.Errorf("byte %d: got %d, %v", position, got, err)
		}
	}
}
