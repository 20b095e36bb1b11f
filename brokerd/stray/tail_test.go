package stray

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm"
)

func saveTail(t testing.TB, dir string, givenUp bool, since time.Time) string {
	t.Helper()
	tail := Tail{ID: fsm.PartitionID{Topic: fsm.UUID{15: 1}}, Topic: "t", First: 7, Last: 7, GivenUp: givenUp, Since: since}
	path, err := SaveTail(vfs.OSFS{}, dir, tail, 1, func(w io.Writer) error {
		batch, err := recordbatch.Build([]recordbatch.Record{{Value: []byte("v")}}, recordbatch.BuildOptions{BaseOffset: 7})
		_, writeErr := w.Write(batch)
		return errors.Join(err, writeErr)
	})
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func TestLowSpaceDoesNotPurgeWhatRecoveryHasCut(t *testing.T) {
	s, err := Open(t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	tail := Tail{ID: fsm.PartitionID{Topic: fsm.UUID{15: 1}}, LeaderEpoch: CutByRecovery, Since: time.Unix(1e9, 0)}
	path, err := SaveTail(vfs.OSFS{}, s.path(""), tail, CutByRecovery, func(io.Writer) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	for _, age := range []time.Duration{time.Minute, time.Hour} {
		err := s.Purge(Policy{Now: tail.Since.Add(age), Age: time.Hour, FreeBytesMin: 1, Free: func() (int64, error) { return 0, nil }})
		if _, missing := os.Stat(path); err != nil || (missing != nil) != (age == time.Hour) {
			t.Errorf("after %v: the purge returns %v, and the file %v", age, err, missing)
		}
	}
}

func TestRecordsThatWereGivenUpStayForADayEvenOnAFullDisk(t *testing.T) {
	s, err := Open(t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	cut := time.Unix(1e9, 0)
	givenUp, uncommitted, unfinished := saveTail(t, s.path(""), true,
		cut), saveTail(t, s.path(""), false, cut), s.path("x"+unfinishedSuffix)
	if err := errors.Join(os.WriteFile(unfinished, nil, 0o600), os.Chtimes(unfinished, cut, cut)); err != nil {
		t.Fatal(err)
	}
	purge := func(after time.Duration, free int64, want ...string) {
		t.Helper()
		if err := s.Purge(Policy{
			Now: cut.Add(after), Age: 24 * time.Hour, FreeBytesMin: 10, Free: func() (int64, error) { return free, nil },
		}); err != nil {
			t.Fatal(err)
		}
		if got, err := filepath.Glob(s.path("*")); err != nil || !slices.Equal(got, want) {
			t.Fatalf("after %s with %d bytes free: %q, want %q: %v", after, free, got, want, err)
		}
	}
	purge(time.Minute, 10, givenUp, uncommitted, unfinished)
	purge(23*time.Hour, 0, givenUp)
	if err := s.ResetAges(fsm.LineageID{Number: 2}, cut.Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	purge(24*time.Hour, 0, givenUp)
	purge(25*time.Hour, 10)
}

// A tail that is read without an error must yield exactly the bytes after its header.
func FuzzReadTail(f *testing.F) {
	whole, err := os.ReadFile(saveTail(f, f.TempDir(), true, time.Unix(1e9, 0)))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(whole)
	f.Add(whole[:len(whole)-1])
	f.Add(whole[:tailHeaderBytes+5])
	f.Add(whole[:100])
	f.Fuzz(func(t *testing.T, file []byte) {
		path := filepath.Join(t.TempDir(), "x.tail")
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
		var read []byte
		_, err := ReadTail(vfs.OSFS{}, path, func(batch []byte) error { read = append(read, batch...); return nil })
		if err == nil && !bytes.Equal(read, file[tailHeaderBytes:]) || err != nil && bytes.Equal(file, whole) {
			t.Fatalf("read %d of %d bytes: %v", len(read), len(file), err)
		}
	})
}
