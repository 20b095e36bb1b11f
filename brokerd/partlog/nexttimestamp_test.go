package partlog_test

import "testing"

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
