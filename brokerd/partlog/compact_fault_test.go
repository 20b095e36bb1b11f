package partlog_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
)

func TestDamageStopsACleaning(t *testing.T) {
	for name, at := range map[string]int64{"a value": 90, "a base offset": 7, "the second batch": 71} {
		t.Run(name, func(t *testing.T) {
			k := newKeyedLog(t)
			for i := range 30 {
				k.append(1, [2]string{"a", fmt.Sprint(i)})
			}
			file, err := k.disk.Open(dir+"/00000000000000000000.log", false)
			if err == nil {
				_, err = file.WriteAt([]byte{0x55}, at)
			}
			if err = errors.Join(err, file.Close()); err != nil {
				t.Fatal(err)
			}
			before := k.l.SizeBytes()
			if _, err := k.l.Clean(policy(k.l)); !errors.Is(err, partlog.ErrCorruptBatch) || errors.Is(err, partlog.ErrStorage) {
				t.Fatalf("got %v", err)
			}
			names, err := k.disk.ReadDir(dir)
			if err != nil || strings.Contains(strings.Join(names, " "), "cleaned") || k.l.SizeBytes() != before {
				t.Fatalf("%v, %v, %d bytes of %d", names, err, k.l.SizeBytes(), before)
			}
			k.append(1, [2]string{"a", "on"})
		})
	}
}

// The log must stay usable.
func TestAFullDiskEndsACleaning(t *testing.T) {
	k := newKeyedLog(t)
	for i := range 30 {
		k.append(1, [2]string{"a", fmt.Sprint(i)})
	}
	full := errors.New("no space left on device")
	k.disk.Hook(func(op partlogtest.Op) error {
		if op.Kind == "write" && strings.HasSuffix(op.Name, ".cleaned") {
			return full
		}
		return nil
	})
	if _, err := k.l.Clean(policy(k.l)); !errors.Is(err, full) || errors.Is(err, partlog.ErrStorage) {
		t.Fatalf("got %v", err)
	}
	k.disk.Hook(nil)
	k.check()
	mustClean(t, k.l, policy(k.l))
	k.check()
}

// The log is truncated, loses segments or is closed during the compaction.
func TestACleaningThatIsOvertakenGivesUp(t *testing.T) {
	for name, overtake := range map[string]func(k *keyedLog) error{
		"cut": func(k *keyedLog) error {
			k.book = k.book.below(20)
			err := k.l.TruncateTo(20)
			k.append(2, [2]string{"a", "new"}, [2]string{"z", "1"})
			return err
		},
		"emptied": func(k *keyedLog) error { return k.l.TruncateFullyAndStartAt(50) },
		"retention": func(k *keyedLog) error {
			_, err := k.l.Retain(partlog.RetentionPolicy{Age: -1, Bytes: 1000, UpTo: 25}, clock)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			k := newKeyedLog(t)
			for i := range 40 {
				k.append(1, [2]string{fmt.Sprint("k", i%3), fmt.Sprint(i)})
			}
			p := policy(k.l)
			batches := 0
			p.Pace = func(int64) error {
				if batches++; batches != 45 {
					return nil
				}
				return overtake(k)
			}
			mustClean(t, k.l, p)
			if batches < 45 {
				t.Fatalf("over after %d batches", batches)
			}
			k.check()
			mustClean(t, k.l, policy(k.l))
			k.check()
		})
	}
}

func TestCloseStopsACompaction(t *testing.T) {
	k := newKeyedLog(t)
	for i := range 40 {
		k.append(1, [2]string{"a", fmt.Sprint(i)})
	}
	closed := make(chan error)
	p, once := policy(k.l), false
	p.Pace = func(int64) error {
		if !once {
			once = true
			go func() { closed <- k.l.Close() }()
		}
		return nil
	}
	for {
		if _, err := k.l.Clean(p); errors.Is(err, partlog.ErrClosed) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if err := <-closed; err != nil {
		t.Fatal(err)
	}
	k.l = mustOpen(t, k.opts)
	k.check()
}

// Open must not repeat a completed replacement, because that would delete newer segments.
func TestACleaningThatWasEndedLeavesNothingToDo(t *testing.T) {
	k := newKeyedLog(t)
	for i := range 40 {
		k.append(1, [2]string{fmt.Sprint("k", i%12), fmt.Sprint(i)})
	}
	enough, before, p := errors.New("enough"), k.l.Segments(), policy(k.l)
	p.Pace = func(int64) error {
		if k.l.Segments() < before {
			return enough
		}
		return nil
	}
	if _, err := k.l.Clean(p); !errors.Is(err, enough) {
		t.Fatal(err)
	}
	if err := k.l.TruncateTo(2); err != nil {
		t.Fatal(err)
	}
	k.book = nil
	for i := range 10 {
		k.append(2, [2]string{fmt.Sprint("k", i), "new"})
	}
	if err := k.l.Close(); err != nil {
		t.Fatal(err)
	}
	k.l = mustOpen(t, k.opts)
	k.check()
	if got := k.l.EndOffset(); got != k.book[len(k.book)-1].offset+1 {
		t.Errorf("ends at %d", got)
	}
}

// A file system may persist the changes to a directory in any order. CrashFS keeps them in order, so this test checks
// the syncs directly.
func TestSegmentNamesAreSyncedBeforeTheCleanedMark(t *testing.T) {
	k := newKeyedLog(t)
	for i := range 30 {
		k.append(1, [2]string{"a", fmt.Sprint(i)})
	}
	unsynced := ""
	k.disk.Hook(func(op partlogtest.Op) error {
		switch {
		case op.Kind == "syncdir" && op.Name == dir:
			unsynced = ""
		case strings.Contains(op.Name, ".log"):
			unsynced = op.Name
		case op.Name == dir+"/cleaned" && unsynced != "":
			t.Errorf("the mark was written before the change to %s was synced", unsynced)
		}
		return nil
	})
	mustClean(t, k.l, policy(k.l))
}
