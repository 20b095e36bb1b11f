package partlog_test

import (
	"errors"
	"fmt"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// entry is a record that was appended; a tombstone has no value.
type entry struct {
	offset     int64
	key, value string
	tombstone  bool
	epoch      int32
}

// book is a simple model of a compacted log: a list of all appended records.
type book []entry

// keyed builds a batch from {key, value} pairs. The value "-" means a tombstone.
func keyed(t fatalf, o recordbatch.BuildOptions, pairs ...[2]string) []byte {
	t.Helper()
	records := make([]recordbatch.Record, len(pairs))
	for i, p := range pairs {
		records[i] = recordbatch.Record{TimestampMs: clock.UnixMilli() + int64(i), Key: []byte(p[0]), Value: []byte(p[1])}
		if p[1] == "-" {
			records[i].Value = nil
		}
	}
	b, err := recordbatch.Build(records, o)
	if err != nil {
		t.Fatalf("build: %v", err)
	}
	return b
}

// with returns the book with the records of one more batch.
func (b book) with(offset int64, epoch int32, pairs ...[2]string) book {
	b = b[:len(b):len(b)]
	for i, p := range pairs {
		b = append(b, entry{offset + int64(i), p[0], p[1], p[1] == "-", epoch})
	}
	return b
}

// below returns the records below an offset.
func (b book) below(end int64) book {
	for len(b) > 0 && b[len(b)-1].offset >= end {
		b = b[:len(b)-1]
	}
	return b
}

// check compares a log with the model. Each key must have its last record at its original offset, unless that is a
// tombstone. The log must have no unknown records.
func (b book) check(l *partlog.Log) error {
	last, written := map[string]entry{}, map[int64]entry{}
	for _, e := range b.below(l.EndOffset()) {
		written[e.offset] = e
		if e.offset >= l.StartOffset() {
			last[e.key] = e
		}
	}
	found, err := entriesOf(l)
	if err != nil {
		return err
	}
	left := map[string]entry{}
	for _, e := range found {
		if e != written[e.offset] {
			return fmt.Errorf("holds %+v, written was %+v", e, written[e.offset])
		}
		if e.offset >= l.StartOffset() {
			left[e.key] = e
		}
	}
	for key, want := range last {
		if got, ok := left[key]; got != want && (ok || !want.tombstone) {
			return fmt.Errorf("the last record of %q is %+v, want %+v", key, got, want)
		}
	}
	return nil
}

// entriesOf reads the log as a fetcher does, and checks that its batches follow
// each other without a hole.
func entriesOf(l *partlog.Log) ([]entry, error) {
	batches, err := tryReadAll(l)
	if err != nil {
		return nil, err
	}
	var found []entry
	next := int64(-1)
	for _, b := range batches {
		h, err := recordbatch.Parse(b)
		if err != nil {
			return nil, err
		}
		if next >= 0 && h.BaseOffset != next {
			return nil, fmt.Errorf("a batch at %d follows offset %d (I16)", h.BaseOffset, next-1)
		}
		next = h.LastOffset() + 1
		err = recordbatch.Iterate(b, everything, func(r recordbatch.Record) bool {
			e := entry{offset: r.Offset, key: string(r.Key), value: string(r.Value), tombstone: r.Value == nil, epoch: h.LeaderEpoch}
			if e.tombstone {
				e.value = "-"
			}
			found = append(found, e)
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	if next >= 0 && next != l.EndOffset() {
		return nil, errors.New("the last batch does not end where the log does")
	}
	return found, nil
}

// policy compacts as much as possible, and keeps tombstones for an hour.
func policy(l *partlog.Log) partlog.CleanPolicy {
	return partlog.CleanPolicy{
		UpTo: l.EndOffset(), MaxKeys: 1000, TombstoneAge: time.Hour, Pace: func(int64) error { return nil },
		Keys: recordbatch.Keys(everything), Filter: recordbatch.Filters(everything),
	}
}

func mustClean(t fatalf, l *partlog.Log, p partlog.CleanPolicy) partlog.Cleaned {
	t.Helper()
	done, err := l.Clean(p)
	if err != nil {
		t.Fatalf("clean: %v", err)
	}
	return done
}
