package partlog_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

const (
	journalFile = journalDir + "/" + partlog.JournalName
	firstFrame  = 2 * 4096
	// joined is a script after which all logs use the journal. The journal is still empty.
	joined = "create a0 a1 a2 commit "
)

func mustTell(t testing.TB, script string) *journalStory {
	t.Helper()
	s, err := tellOn(t, newDisk(), script)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// editFile changes a file durably.
func editFile(t testing.TB, fsys vfs.FS, name string, change func(raw []byte) []byte) {
	t.Helper()
	f, err := fsys.Open(name, true)
	if err != nil {
		t.Fatal(err)
	}
	size, _ := f.Size()
	raw := make([]byte, size)
	_, _ = f.ReadAt(raw, 0)
	raw = change(raw)
	_, err = f.WriteAt(raw, 0)
	if err = errors.Join(err, f.Truncate(int64(len(raw))), f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

func flip(positions ...int) func([]byte) []byte {
	return func(raw []byte) []byte {
		for _, at := range positions {
			raw[at] ^= 1
		}
		return raw
	}
}

// restartOn opens the journal and the logs, and accepts damage.
func restartOn(t testing.TB, fsys *partlogtest.CrashFS) (*journalStory, partlog.Replayed) {
	t.Helper()
	s := newJournalStory(t, fsys)
	replayed, err := s.openJournal()
	for i := 0; i < len(s.logs) && err == nil; i++ {
		err = s.openLog(i)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s, replayed
}

func TestOneSyncMakesManyLogsDurable(t *testing.T) {
	s := mustTell(t, joined+"a0 a1 a2")
	var ops []partlogtest.Op
	s.fsys.Hook(func(op partlogtest.Op) error { ops = append(ops, op); return nil })
	if err := s.run("commit"); err != nil {
		t.Fatal(err)
	}
	want := []partlogtest.Op{{Kind: "write", Name: journalFile + ".tmp"}, {Kind: "sync", Name: journalFile + ".tmp"}}
	if !slices.Equal(ops, want) {
		t.Fatalf("a commit made the changes %v, want %v", ops, want)
	}
	for i, l := range s.logs {
		if l.DurableOffset() != 2 || l.FlushedOffset() != 1 {
			t.Errorf("log %d is durable up to %d and flushed up to %d, want 2 and 1", i, l.DurableOffset(), l.FlushedOffset())
		}
	}
	if _, replayed := restartOn(t, s.fsys.PowerCut()); replayed.Logs != 3 || replayed.Bytes != s.logs[0].SizeBytes()/2*3 {
		t.Errorf("replayed %+v, want one batch in each of three logs", replayed)
	}
	if _, replayed := restartOn(t, mustTell(t, joined+"a0 commit restart").fsys.PowerCut()); replayed.Logs != 0 {
		t.Errorf("replayed %+v after a clean stop", replayed)
	}
}

func TestCommitSaysWhyItRefusesALog(t *testing.T) {
	for script, want := range map[string]partlog.Refusal{
		"a0 commit a0":                    partlog.RefusedNoJournal,
		"create a0":                       partlog.RefusedFirst,
		joined + "a0 commit truncate0 a0": partlog.RefusedFirst,
		joined + "large0":                 partlog.RefusedLarge,
		joined + strings.Repeat("a1 commit a2 commit ", 3) + "a0": partlog.RefusedFull,
	} {
		s := mustTell(t, script)
		var got []partlog.Refusal
		if err := s.journal.Commit([]*partlog.Log{s.logs[0].Log}, func(_ int, why partlog.Refusal) {
			got = append(got, why)
		}); err != nil || !slices.Equal(got, []partlog.Refusal{want}) {
			t.Errorf("%s: refused with %v (%v), want %v", script, got, err, want)
		}
		if due := len(s.journal.CheckpointDue()) > 0; due != (want == partlog.RefusedFull) {
			t.Errorf("%s: a checkpoint is due: %t", script, due)
		}
	}
}

func TestAFailedSyncEndsTheJournal(t *testing.T) {
	s := mustTell(t, joined+"a0 commit a0")
	s.fsys.Hook(failing("sync", "journal.tmp"))
	wantError(t, s.run("commit"), partlog.ErrStorage)
	s.fsys.Hook(nil)
	wantError(t, s.run("commit"), partlog.ErrStorage)
	wantError(t, s.run("checkpoint"), partlog.ErrStorage)
	wantError(t, s.journal.Close(), partlog.ErrStorage)
	if got := s.logs[0].DurableOffset(); got != 2 {
		t.Errorf("durable up to %d, want 2", got)
	}
	s.after(s.fsys.PowerCut(), "after a failed sync")
}

// A copy-on-write file system needs space even to overwrite the journal.
func TestLogsWorkWhileTheJournalHasNoSpace(t *testing.T) {
	s := mustTell(t, joined+"a0 commit")
	full := func(op partlogtest.Op) error {
		if op.Kind == "write" && strings.HasPrefix(op.Name, journalFile) {
			return syscall.ENOSPC
		}
		return nil
	}
	disk := s.fsys.Kill()
	disk.Hook(full)
	s = s.after(disk, "without space")
	if err := s.run("a0 commit a0 commit checkpoint"); err != nil || s.logs[0].DurableOffset() != 4 {
		t.Fatalf("durable up to %d: %v", s.logs[0].DurableOffset(), err)
	}
	disk.Hook(nil)
	err := s.run("checkpoint a0 commit")
	if err != nil || s.logs[0].DurableOffset() != 5 || s.logs[0].FlushedOffset() != 4 {
		t.Fatalf("with space again: durable up to %d, flushed up to %d: %v",
			s.logs[0].DurableOffset(), s.logs[0].FlushedOffset(), err)
	}
	s.after(disk.PowerCut(), "with space again")
}

// Logs 0 and 1 have a record in the first frame, and log 0 has one in the second. Log 2 does not use the journal.
func TestDamageIsReportedAndEndsCompleteness(t *testing.T) {
	segment0 := logDirOf(topicID, 0) + "/" + firstSegment
	for _, c := range []struct {
		name, file string
		change     func([]byte) []byte
		// want has the end offset of each log, and * if it is complete.
		want         string
		damage, gaps bool
	}{
		{name: "nothing", file: journalFile, change: flip(), want: "3* 2* 1*"},
		{name: "one header", file: journalFile, change: flip(20), want: "3* 2* 1*"},
		{name: "both headers", file: journalFile, change: flip(20, 4096+20), want: "1 1 1*", damage: true},
		{name: "the first frame", file: journalFile, change: flip(firstFrame + 100), want: "1 1 1*", damage: true, gaps: true},
		{name: "a short file", file: journalFile, change: func(raw []byte) []byte {
			return raw[:len(raw)-8192]
		}, want: "1 1 1*", damage: true},
		{name: "no file", file: journalFile, want: "1 1 1*"},
		{name: "a short segment", file: segment0, change: func([]byte) []byte { return nil }, want: "0 2* 1*", gaps: true},
		{name: "no segment", file: segment0, want: "0 2* 1*", gaps: true},
		{name: "a flushed header", file: segment0, change: flip(16), want: "0 2* 1*"},
		{name: "a flushed batch", file: segment0, change: flip(100), want: "0 2* 1*"},
	} {
		s := mustTell(t, "a2 commit restart create a0 a1 commit")
		err := errors.Join(s.logs[0].SetComplete(true), s.logs[1].SetComplete(true), s.logs[2].SetComplete(true))
		for _, script := range []string{"a0 a1", "a0"} {
			err = errors.Join(err, s.run(script), s.journal.Commit([]*partlog.Log{s.logs[0].Log, s.logs[1].Log}, nil))
		}
		if err != nil {
			t.Fatal(err)
		}
		disk := s.fsys.PowerCut()
		if c.change != nil {
			editFile(t, disk, c.file, c.change)
		} else if err := errors.Join(disk.Remove(c.file), disk.SyncDevice("/")); err != nil {
			t.Fatal(err)
		}
		checkDamageCannotBeHidden(t, disk, c.want)
		_, replayed := restartOn(t, disk)
		names, _ := disk.ReadDir(journalDir)
		if replayed.Damage != nil != c.damage || len(replayed.Gaps) > 0 != c.gaps ||
			slices.Contains(names, partlog.DamagedJournalName) != c.damage {
			t.Errorf("%s: replayed %+v and left %v", c.name, replayed, names)
		}
	}
}

// checkDamageCannotBeHidden cuts the power before each write of a start. The next start must come to the same result.
func checkDamageCannotBeHidden(t *testing.T, damaged *partlogtest.CrashFS, want string) {
	t.Helper()
	for cut, err := 0, partlogtest.ErrPowerCut; err != nil; cut++ {
		disk := damaged.PowerCut()
		disk.CutAfter(cut)
		s := newJournalStory(t, disk)
		_, err = s.openJournal()
		for i := 0; i < len(s.logs) && err == nil; i++ {
			err = s.openLog(i)
		}
		s, _ = restartOn(t, disk.PowerCut())
		var got []string
		for _, l := range s.logs {
			got = append(got, fmt.Sprint(l.EndOffset(), map[bool]string{true: "*"}[l.Complete()]))
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("I35: after a power cut before change %d, the logs are %v, want %s", cut, got, want)
		}
	}
}

func TestTheCompleteMarkIsDurable(t *testing.T) {
	s := mustTell(t, "a0")
	for _, want := range []bool{true, false} {
		if err := errors.Join(s.logs[0].SetComplete(want), s.logs[1].SetComplete(want)); err != nil {
			t.Fatal(err)
		}
		next, _ := restartOn(t, s.fsys.PowerCut())
		used, blank := next.logs[0], next.logs[1]
		if used.Complete() != want || used.EndOffset() != 1 || blank.Complete() != want || blank.Recovered().Unclean {
			t.Errorf("want complete %t: got %t with %d records, and %t for the blank log (%s)",
				want, used.Complete(), used.EndOffset(), blank.Complete(), blank.Recovered())
		}
	}
}

func TestCommitsRunBesideCheckpointsAndTruncations(t *testing.T) {
	s := mustTell(t, joined)
	stop := make(chan struct{})
	var background sync.WaitGroup
	logs := []*partlog.Log{s.logs[0].Log, s.logs[1].Log, s.logs[2].Log}
	for _, do := range []func() error{
		func() error { _, err := s.journal.Checkpoint(); return err },
		func() error { return s.journal.Commit(logs, func(int, partlog.Refusal) {}) },
		func() error { return errors.Join(s.journal.Flush(logs[0]), s.journal.Flush(logs[1])) },
	} {
		background.Go(func() {
			for range stop {
				if err := do(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for range 100 {
		for word := range strings.FieldsSeq("a0 a1 a0 a2 a0 truncate0 a1 delete1") {
			stop <- struct{}{}
			if err := s.run(word); err != nil {
				t.Error(err)
			}
		}
		s.after(s.fsys.PowerCut(), "beside other goroutines")
	}
	close(stop)
	background.Wait()
}

var writeGoldenJournal = flag.Bool("write-golden-journal", false,
	"create testdata/golden/journal.txt, if it does not exist")

// goldenJournal returns a disk after a power cut, from the first build with a journal. Each line of the file has a
// name, a size, and the content without its last zeros.
func goldenJournal(t testing.TB) *partlogtest.CrashFS {
	const name = "testdata/golden/journal.txt"
	text, err := os.ReadFile(name)
	if errors.Is(err, os.ErrNotExist) && *writeGoldenJournal {
		s := mustTell(t, joined+"a0 a1 commit checkpoint a0 a1 commit a0 commit truncate1")
		text = dumpJournal(t, s.fsys.PowerCut())
		err = os.WriteFile(name, text, 0o600)
	}
	disk := newDisk()
	for line := range strings.Lines(string(text)) {
		var dir, file, content string
		var at, size int
		_, _ = fmt.Sscan(line, &dir, &file, &size, &at, &content)
		part, invalid := hex.DecodeString(content)
		err = errors.Join(err, invalid, disk.MkdirAll(dir))
		editFile(t, disk, dir+"/"+file, func(raw []byte) []byte {
			raw = append(raw, make([]byte, size-len(raw))...)
			copy(raw[at:], part)
			return raw
		})
	}
	if err = errors.Join(err, disk.SyncDevice("/")); err != nil {
		t.Fatal(err)
	}
	return disk
}

func dumpJournal(t testing.TB, fsys vfs.FS) (text []byte) {
	for _, dir := range []string{journalDir, logDirOf(topicID, 0), logDirOf(topicID, 1), logDirOf(topicID, 2)} {
		names, _ := fsys.ReadDir(dir)
		for _, file := range names {
			editFile(t, fsys, dir+"/"+file, func(raw []byte) []byte {
				for at := 0; at == 0 || at < len(raw); at += 4096 {
					text = fmt.Appendf(text, "%s %s %d %d %x\n",
						dir, file, len(raw), at, bytes.TrimRight(raw[at:min(at+4096, len(raw))], "\x00"))
				}
				return raw
			})
		}
	}
	return text
}

func TestAJournalOfTheFirstFormatIsReplayed(t *testing.T) {
	s, replayed := restartOn(t, goldenJournal(t))
	got := []int{len(readAll(t, s.logs[0].Log)), len(readAll(t, s.logs[1].Log)), len(readAll(t, s.logs[2].Log))}
	if !slices.Equal(got, []int{4, 1, 1}) || replayed.Logs != 1 || replayed.Damage != nil {
		t.Errorf("the logs have %v batches after the replay %+v", got, replayed)
	}
}

func TestAJournalOfANewerFormatIsRefused(t *testing.T) {
	disk := goldenJournal(t)
	editFile(t, disk, journalFile, func(raw []byte) []byte {
		raw[7] = 2
		copy(raw, sealEnvelope(raw[:48]))
		return raw
	})
	_, err := newJournalStory(t, disk).openJournal()
	wantError(t, err, partlog.ErrUnsupportedVersion)
}

// FuzzJournal overwrites a part of the journal, and may repair the checksum of the frame. The logs must open, and a
// second start must find them unchanged.
func FuzzJournal(f *testing.F) {
	const frame = tinyJournal/2 + firstFrame
	f.Add(uint16(frame+32+36), []byte{0, 0, 0, 1}, true)
	f.Add(uint16(frame+32+44), []byte{0xff}, true)
	f.Add(uint16(frame+4), []byte{0, 0, 0, 30}, true)
	f.Add(uint16(tinyJournal/2), bytes.Repeat([]byte{1}, 5000), false)
	golden := goldenJournal(f)
	f.Fuzz(func(t *testing.T, at uint16, junk []byte, seal bool) {
		disk := golden.PowerCut()
		editFile(t, disk, journalFile, func(raw []byte) []byte {
			position := int(at) % len(raw)
			copy(raw[position:], junk)
			block := raw[position/4096*4096:]
			if length := int(binary.BigEndian.Uint32(block[4:])); seal && length > 4 && length <= len(block) {
				binary.BigEndian.PutUint32(block, crc32.Checksum(block[4:length], crc32.MakeTable(crc32.Castagnoli)))
			}
			return raw
		})
		first, _ := restartOn(t, disk)
		second, replayed := restartOn(t, disk.PowerCut())
		for i := range first.logs {
			a, errA := tryReadAll(first.logs[i].Log)
			b, errB := tryReadAll(second.logs[i].Log)
			if errA != nil != (errB != nil) || !equalBatches(a, b) {
				t.Fatalf("log %d has %s (%v), and after the replay %+v it has %s (%v)",
					i, describe(a), errA, replayed, describe(b), errB)
			}
		}
	})
}
