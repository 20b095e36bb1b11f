package partlog

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// journalMarkPrefix begins the name of a journal mark. The id of the journal and the serial number follow.
const journalMarkPrefix = "journal-"

// journalMark is an empty file in a log's directory. It says that a journal may have bytes that the segments lack.
//
// Each entry of the journal names a mark, and a replay ignores entries whose mark does not exist. So a log cancels its
// entries by removing one file, without waiting for the journal. A new log in the same place never gets the entries of
// the old one.
type journalMark struct {
	// journal is the id of the journal's file. serial is random.
	journal, serial uint64

	// The log is durable up to size in segment, which is offset. segment is nil until a flush has synced the names of the
	// mark and the segment (J4). Log.writer guards these fields.
	segment      *segment
	size, offset int64
}

func (m *journalMark) name() string { return journalMarkName(m.journal, m.serial) }

func journalMarkName(journal, serial uint64) string {
	return fmt.Sprintf("%s%016x-%016x", journalMarkPrefix, journal, serial)
}

// IsJournalMark reports whether a file in a log's directory says that a journal may have bytes that the segments lack.
func IsJournalMark(name string) bool { return strings.HasPrefix(name, journalMarkPrefix) }

// logTail is the part of a log that is not durable yet: the bytes from..to of a segment, which end at offset next.
type logTail struct {
	log            *Log
	mark           *journalMark
	segment        *segment
	from, to, next int64
}

func (t logTail) bytes() int64 { return t.to - t.from }

// DurableOffset returns the offset below which all records survive a power cut, in the segments or in the journal.
func (l *Log) DurableOffset() int64 { return max(l.journaled.Load(), l.flushed.Load()) }

// lockForCommit acquires l.writer, unless the log has left the journal or is being closed. A truncation or a close
// holds that lock during fsyncs, and the other logs of the frame must not wait for those.
func (l *Log) lockForCommit() bool {
	if l.mark.Load() == nil || l.ending.Load() {
		return false
	}
	l.writer.lock()
	return true
}

// unjournaled returns the tail of the log. It returns false if no entry can continue the durable part (J1).
func (l *Log) unjournaled() (logTail, bool) {
	if !l.lockForCommit() {
		return logTail{}, false
	}
	defer l.writer.unlock()
	m, active := l.mark.Load(), l.view.Load().active()
	if m == nil || m.segment != active || l.writable() != nil {
		return logTail{}, false
	}
	return logTail{log: l, mark: m, segment: active, from: m.size, to: active.size.Load(), next: l.next}, true
}

// committed records that the journal has a tail on disk.
// If the log has left the journal meanwhile, the entry is cancelled.
func (l *Log) committed(t logTail) {
	if !l.lockForCommit() {
		return
	}
	defer l.writer.unlock()
	if l.mark.Load() == t.mark {
		t.mark.advance(t.segment, t.to, t.next)
		l.journaled.Store(t.next)
	}
}

// advance moves the end of the durable part. A flush and a commit can finish in either order. Log.writer must be held.
func (m *journalMark) advance(s *segment, size, offset int64) {
	if offset >= m.offset {
		m.segment, m.size, m.offset = s, size, offset
	}
}

// flushCommitted flushes the records that only the journal protects. A log that was closed has done so.
func (l *Log) flushCommitted() error { return l.flushTo(l.journaled.Load()) }

// maybeJoinJournal creates a journal mark and flushes the log, unless it has a mark. Without space or a file descriptor
// the log stays outside the journal.
func (l *Log) maybeJoinJournal(journal uint64) error {
	l.disk.lock()
	defer l.disk.unlock()
	if l.mark.Load() != nil || l.writable() != nil || l.untouched.Load() {
		return nil
	}
	m := &journalMark{journal: journal, serial: randomID()}
	if err := l.createEmpty(m.name()); errors.Is(err, ErrStorage) {
		return err
	} else if err != nil {
		return nil
	}
	l.writer.lock()
	l.mark.Store(m)
	l.view.Load().active().fresh = true // so the flush syncs the directory
	l.writer.unlock()
	return l.flush()
}

// createEmpty creates an empty file in the log's directory, without an fsync.
func (l *Log) createEmpty(name string) error {
	f, err := l.opts.FS.Open(filepath.Join(l.dir, name), true)
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		return l.writeError("create "+name+" in", noSpace(err))
	}
	return nil
}

// leaveJournal flushes the log, and then cancels its entries (J2, J3). Call it before bytes of a segment change or are
// deleted. A replay would otherwise bring the old bytes back. An error fails the log. l.disk must be held.
func (l *Log) leaveJournal() error {
	m := l.mark.Load()
	if m == nil {
		return nil
	}
	l.writer.lock()
	l.mark.Store(nil) // no commit counts from here on, so the flush covers all that did
	l.writer.unlock()
	err := l.flush()
	if err == nil {
		err = l.removeDurably(m.name())
	}
	if err != nil && l.writable() == nil {
		return l.fail("remove the journal mark of", err)
	}
	return err
}

// removeDurably removes a file from the log's directory, and syncs the directory.
func (l *Log) removeDurably(name string) error {
	if err := removeFile(l.opts.FS, filepath.Join(l.dir, name)); err != nil {
		return err
	}
	return l.opts.FS.SyncDir(l.dir)
}

// dropJournalMark removes the mark of a flushed log that is being closed. The clean mark follows, and syncs the
// directory. l.disk and l.writer must be held.
func (l *Log) dropJournalMark() error {
	m := l.mark.Swap(nil)
	if m == nil {
		return nil
	}
	return removeFile(l.opts.FS, filepath.Join(l.dir, m.name()))
}

// removeOldJournalMark removes a mark that Open has found. The replay has ended, so no entry names it any more. If it
// belongs to a journal that was not replayed into this log, the log may have lost durable records.
func (l *Log) removeOldJournalMark(name string) error {
	j := l.opts.Journal
	if j == nil || j.missed[name] || !strings.HasPrefix(name, fmt.Sprintf("%s%016x-", journalMarkPrefix, j.replayedID)) {
		l.recovered.JournalMissing = true
		if err := l.removeCompleteMark(); err != nil {
			return err
		}
	}
	return removeFile(l.opts.FS, filepath.Join(l.dir, name))
}
