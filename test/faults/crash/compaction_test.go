package crash_test

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/test/faults/crash"
)

func init() { work["compact"] = func(args []string) error { return compact(args[0]) } }

// openLog opens the partition log in dir, with segments of a few record batches.
func openLog(dir string) (*partlog.Log, error) {
	return partlog.Open(filepath.Join(dir, "log"), partlog.Options{SegmentBytes: 2000})
}

// compact removes superseded records from the log in dir, and closes it.
func compact(dir string) error {
	l, err := openLog(dir)
	if err != nil {
		return err
	}
	_, err = l.Clean(partlog.CleanPolicy{
		UpTo: l.EndOffset(), MaxKeys: 1000, TombstoneAge: time.Hour, Pace: func(int64) error { return nil },
		Keys: recordbatch.Keys(1 << 20), Filter: recordbatch.Filters(1 << 20),
	})
	return errors.Join(err, l.Close())
}

// lastValues reads the log in dir as a consumer does.
func lastValues(t testing.TB, dir string) (last map[string]string, records int) {
	t.Helper()
	l, err := openLog(dir)
	if err != nil {
		t.Fatal(err)
	}
	last = map[string]string{}
	for offset := l.StartOffset(); offset < l.EndOffset(); {
		info, err := l.ReadWith(partlog.ReadRequest{
			Offset: offset, MaxBytes: 1000, UpTo: math.MaxInt64, MinOneBatch: true, SkipEmpty: true,
		})
		if err != nil || info.NextOffset <= offset {
			t.Fatalf("read at %d: %+v, %v", offset, info, err)
		}
		for b, err := range recordbatch.Split(info.Records) {
			if err == nil {
				err = recordbatch.Iterate(b, 1<<20, func(r recordbatch.Record) bool {
					last[string(r.Key)] = string(r.Value)
					records++
					return true
				})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		offset = info.NextOffset
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return last, records
}

// After any kill, every key must have its last value, and the next compaction must succeed.
func TestACompactedLogIsWholeWhereverItsBrokerIsKilled(t *testing.T) {
	const versions, keys = 12, 30
	want := map[string]string{}
	for i := range keys {
		want[fmt.Sprint("key ", i)] = fmt.Sprint("version ", versions-1)
	}
	crash.Scenario{
		Prepare: func(t testing.TB, dir string) {
			l, err := openLog(dir)
			if err != nil {
				t.Fatal(err)
			}
			for i := range versions * keys {
				r := recordbatch.Record{Key: fmt.Append(nil, "key ", i%keys), Value: fmt.Append(nil, "version ", i/keys), TimestampMs: int64(i)}
				b, err := recordbatch.Build([]recordbatch.Record{r}, recordbatch.BuildOptions{})
				if err == nil {
					_, err = l.Append(b, 1, partlog.AppendOptions{LogAppendTimeMs: -1})
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
		},
		Command: func(dir string) *exec.Cmd { return process("compact", dir) },
		Check: func(t testing.TB, dir string, at crash.Cut) {
			if got, records := lastValues(t, dir); !maps.Equal(got, want) || at == (crash.Cut{}) && records > 2*keys {
				t.Errorf("%d records with the last values %v", records, got)
			}
			if err := compact(dir); err != nil {
				t.Errorf("the next compaction: %v", err)
			}
			if got, records := lastValues(t, dir); !maps.Equal(got, want) || records > 2*keys {
				t.Errorf("after the next compaction: %d records with the last values %v", records, got)
			}
		},
	}.Run(t)
}
