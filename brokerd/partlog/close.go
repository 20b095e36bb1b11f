package partlog

import (
	"errors"
	"fmt"
)

// Close flushes the log and marks it clean, so that the next Open can skip recovery. Reads in progress finish, and
// later operations return ErrClosed. If the log has failed, Close does not mark it clean and returns the failure.
func (l *Log) Close() error {
	defer l.endCleaning()()
	l.disk.lock()
	defer l.disk.unlock()
	if l.closed.Load() {
		return nil
	}
	err := l.flushAndMarkClean()
	return errors.Join(err, l.closeFiles())
}

// Abandon closes the log without writing anything, as if the process had crashed. Use it when the disk has failed.
func (l *Log) Abandon() error {
	if err := l.closeFiles(); err != nil {
		return fmt.Errorf("abandon %s: %w", l.dir, err)
	}
	return nil
}

// endCleaning stops a running compaction and blocks new ones until release is called.
//
// The compaction checks l.ending before it reads each batch. Call endCleaning before acquiring l.disk: a compaction
// needs that lock to replace a segment, so the other order could deadlock.
func (l *Log) endCleaning() (release func()) {
	l.ending.Store(true)
	l.cleaner.lock()
	return l.cleaner.unlock
}

// flushAndMarkClean flushes the records, saves all other files, and writes the clean mark last. l.disk must be held.
func (l *Log) flushAndMarkClean() error {
	l.writer.lock()
	err := l.writable()
	l.writer.unlock()
	if err != nil || l.untouched.Load() {
		return err
	}
	if err := l.flush(); err != nil {
		return err
	}
	l.writer.lock()
	defer l.writer.unlock()
	if l.flushed.Load() < l.next {
		// An append arrived during the flush. Sync again, this time with appends blocked.
		v := l.view.Load()
		if err := l.syncSegments(v.segments, sizesOf(v.segments)); err != nil {
			return l.fail("flush", err)
		}
		l.flushed.Store(l.next)
	}
	if err := errors.Join(l.dropJournalMark(), l.saveAll()); err != nil {
		return fmt.Errorf("close %s: %w", l.dir, err)
	}
	// Set closed before releasing l.writer, so that no append follows the clean mark.
	l.closed.Store(true)
	return nil
}

// saveAll writes the indexes, the producer snapshot, the epochs and the clean mark. l.disk and l.writer must be held.
func (l *Log) saveAll() error {
	if l.blank {
		if err := unlessNoSpace(l.createFiles()); err != nil || l.blank {
			return err
		}
	}
	v := l.view.Load()
	for _, s := range v.segments {
		if err := unlessNoSpace(s.saveIndex(true)); err != nil {
			return err
		}
	}
	if err := unlessNoSpace(l.saveSnapshot(l.producers.encode(l.next))); err != nil {
		return err
	}
	return l.writeMeta(l.currentMeta(true), v.epochs)
}

// closeFiles marks the log as closed and closes all files.
func (l *Log) closeFiles() error {
	l.writer.lock()
	defer l.writer.unlock()
	l.closed.Store(true)
	var err error
	for _, s := range l.view.Load().segments {
		err = errors.Join(err, s.close())
	}
	return err
}
