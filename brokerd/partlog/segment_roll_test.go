package partlog_test

import (
	"errors"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

func TestSegmentsKeepTheirAgeAcrossRestarts(t *testing.T) {
	for name, roll := range map[string]func(*partlog.Log, time.Time){
		"append": func(l *partlog.Log, now time.Time) { mustAppend(t, l, batchOf(t, 1, 1, now.UnixMilli(), nil), 0) },
		"idle": func(l *partlog.Log, _ time.Time) {
			if err := errors.Join(l.RollIfOlder(time.Hour), l.RollIfOlder(time.Hour)); err != nil {
				t.Fatal(err)
			}
		},
	} {
		opts, now := options(newDisk()), clock
		opts.Now, opts.SegmentAge = func() time.Time { return now }, time.Hour
		l := mustOpen(t, opts)
		fill(t, l, 1, 0)
		for _, want := range []int{1, 2, 2} {
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			now = now.Add(40 * time.Minute)
			l = mustOpen(t, opts)
			if roll(l, now); l.Segments() != want {
				t.Errorf("%s: %d segments after %s, want %d", name, l.Segments(), now.Sub(clock), want)
			}
		}
	}
}

// A new replica copies a tombstone whose delete horizon has passed, and compacts it again.
func TestTheLastRecordOfALogSurvivesCompaction(t *testing.T) {
	k, follower := newKeyedLog(t), mustOpen(t, options(newDisk()))
	compact := func(l *partlog.Log) {
		if err := l.RollIfOlder(0); err != nil {
			t.Fatal(err)
		}
		p := policy(l)
		p.TombstoneAge = 0
		mustClean(t, l, p)
		if got, want := show(t, l), "0-0@1:\n1-1@1: a=\n"; got != want {
			t.Errorf("holds\n%s, want\n%s", got, want)
		}
	}
	k.append(1, [2]string{"a", "1"})
	k.append(1, [2]string{"a", "-"})
	compact(k.l)
	for _, batch := range readAll(t, k.l) {
		if _, err := follower.AppendAsFollower(batch, 1); err != nil {
			t.Fatal(err)
		}
	}
	compact(follower)
}

// The topic became compacted after these records were written. kafka-go and kafkajs spin on an empty batch at the end.
func TestALastRecordWithoutAKeySurvivesCompaction(t *testing.T) {
	l := mustOpen(t, options(newDisk()))
	batch, err := recordbatch.Build([]recordbatch.Record{{Value: []byte("1")}, {Value: []byte("2")}},
		recordbatch.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, batch, 1)
	if err := l.RollIfOlder(0); err != nil {
		t.Fatal(err)
	}
	mustClean(t, l, policy(l))
	if got, want := show(t, l), "0-1@1: =2\n"; got != want {
		t.Errorf("holds\n%s, want\n%s", got, want)
	}
}
