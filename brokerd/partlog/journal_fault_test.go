package partlog_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// The third frame ends the older half. No later entry of log 1 shows that it is missing.
func TestDamageAtTheEndOfTheOlderHalfIsReported(t *testing.T) {
	s := mustTell(t, joined)
	wantError(t, errors.Join(s.logs[1].SetComplete(true), s.run("a0 commit a0 commit a1 commit a2 commit")), nil)
	disk := s.fsys.PowerCut()
	editFile(t, disk, journalFile, flip(firstFrame+2*4096+100))
	checkDamageCannotBeHidden(t, disk, "3 1 2")
}

func TestALogThatMissedTheReplayIsNotComplete(t *testing.T) {
	s := mustTell(t, joined)
	wantError(t, errors.Join(s.logs[0].SetComplete(true), s.logs[1].SetComplete(true), s.run("a0 a1 commit")), nil)
	away, disk, dir := s.fsys.PowerCut(), s.fsys.PowerCut(), logDirOf(topicID, 0)
	wantError(t, disk.RemoveAll(dir), nil)
	_, err := newJournalStory(t, disk).openJournal()
	wantError(t, errors.Join(err, disk.MkdirAll(dir)), nil)
	names, _ := away.ReadDir(dir)
	for _, name := range names {
		editFile(t, away, dir+"/"+name, func(raw []byte) []byte {
			editFile(t, disk, dir+"/"+name, func([]byte) []byte { return raw })
			return raw
		})
	}
	wantError(t, disk.SyncDevice("/"), nil)
	checkDamageCannotBeHidden(t, disk, "1 2* 1")
}

func TestACompleteMarkThatOpenDidNotFindNeverReturns(t *testing.T) {
	for cut, err := 0, partlogtest.ErrPowerCut; err != nil; cut++ {
		s := mustTell(t, "a0 restart")
		wantError(t, s.logs[0].SetComplete(true), nil)
		left := cut
		s.fsys.Hook(func(partlogtest.Op) error {
			if left--; left < 0 {
				return partlogtest.ErrPowerCut
			}
			return nil
		})
		err = s.logs[0].SetComplete(false)
		killed, _ := restartOn(t, s.fsys.Kill())
		if later, _ := restartOn(t, killed.fsys.PowerCut()); later.logs[0].Complete() && !killed.logs[0].Complete() {
			t.Fatalf("I35: killed before change %d, and a power cut brought the mark back", cut)
		}
	}
}

func TestRecordsThatAKilledTruncationHasRemovedNeverReturn(t *testing.T) {
	const filled = joined + "a0 a0 a0 commit "
	for _, truncation := range []string{"truncate0", "startover0"} {
		for cut, end := mustTell(t, filled).fsys.Ops(), mustTell(t, filled+truncation).fsys.Ops(); cut < end; cut++ {
			fsys := newDisk()
			fsys.CutAfter(cut)
			s, err := tellOn(t, fsys, filled+truncation)
			wantError(t, err, partlogtest.ErrPowerCut)
			s = s.after(fsys.Kill(), err.Error())
			s.after(s.fsys.PowerCut(), "a power cut after "+err.Error())
		}
	}
}

func TestALackOfFileDescriptorsFailsNeitherLogNorJournal(t *testing.T) {
	s := mustTell(t, joined)
	wantError(t, errors.Join(s.logs[0].SetComplete(true), s.run("a0 a1 commit")), nil)
	s.fsys.Hook(func(op partlogtest.Op) error {
		if strings.HasPrefix(op.Kind, "sync") && strings.Contains(op.Name, "log-") {
			return syscall.EMFILE // a sync may have to open its file
		}
		return nil
	})
	if done, err := s.journal.Checkpoint(); done || err != nil {
		t.Fatalf("the checkpoint is done: %t (%v), want it to wait", done, err)
	}
	for _, err := range []error{s.logs[0].SetComplete(false), s.logs[1].SetComplete(true), s.logs[1].Flush()} {
		if !errors.Is(err, syscall.EMFILE) || errors.Is(err, partlog.ErrStorage) {
			t.Fatalf("got %v, want only EMFILE", err)
		}
	}
	if !s.logs[0].Complete() {
		t.Fatal("I35: the log stopped being complete before the removal of its mark was durable")
	}
	s.after(s.fsys.PowerCut(), "without file descriptors")
	s.fsys.Hook(nil)
	wantError(t, errors.Join(s.logs[0].SetComplete(false), s.run("checkpoint a0 a1 commit")), nil)
	if s.after(s.fsys.PowerCut(), "afterwards").logs[0].Complete() {
		t.Fatal("I35: the mark has returned")
	}
}

// stallingFS blocks each rename while stall is open.
type stallingFS struct {
	vfs.FS
	stall chan struct{}
}

func (f *stallingFS) Rename(from, to string) error {
	if f.stall != nil {
		<-f.stall
	}
	return f.FS.Rename(from, to)
}

func TestACommitDoesNotWaitForATruncationOrAClose(t *testing.T) {
	for _, change := range []func(*partlog.Log) error{(*partlog.Log).Close, func(l *partlog.Log) error { return l.TruncateTo(1) }} {
		synctest.Test(t, func(t *testing.T) {
			s := mustTell(t, "create")
			slow, opts := &stallingFS{FS: s.fsys}, options(s.fsys)
			opts.FS, opts.Partition, opts.Journal = slow, 0, s.journal
			l, err := partlog.Open(logDirOf(topicID, 0), opts)
			s.logs[0].Log = l
			wantError(t, errors.Join(err, s.run("a0 a1 commit a0 a1")), nil)
			slow.stall = make(chan struct{})
			changed := make(chan error)
			go func() { changed <- change(l) }()
			synctest.Wait()
			err = s.journal.Commit([]*partlog.Log{l, s.logs[1].Log}, func(int, partlog.Refusal) {})
			close(slow.stall)
			if err = errors.Join(err, <-changed); err != nil || s.logs[1].DurableOffset() != 2 {
				t.Fatalf("the other log is durable up to %d, want 2: %v", s.logs[1].DurableOffset(), err)
			}
		})
	}
}

func TestARepeatedRemoveCompleteMarkIsDurable(t *testing.T) {
	s, dir := mustTell(t, "a0 restart"), logDirOf(topicID, 0)
	wantError(t, s.logs[0].SetComplete(true), nil)
	wantError(t, s.fsys.Rename(dir+"/complete", dir+"/complete.removing"), nil) // the first call is killed here
	disk := s.fsys.Kill()
	_, err := partlog.RemoveCompleteMark(disk, dir)
	wantError(t, err, nil)
	if later, _ := restartOn(t, disk.PowerCut()); later.logs[0].Complete() {
		t.Fatal("I35: the mark has returned after RemoveCompleteMark succeeded")
	}
}
