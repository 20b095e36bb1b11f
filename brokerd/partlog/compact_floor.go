package partlog

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/skiffmq/skiff/internal/disk"
)

// cleaningName is the file with the offset up to which an unfinished compaction has read its keys. From its first segment
// on, that compaction removes older values in favour of those records, but it advances CleanedOffset only at its end.
const cleaningName = "cleaning"

// TruncationFloor returns the lowest offset to which the log can be truncated without losing keys. Compaction has removed
// older values of the keys below it. It is above CleanedOffset during a compaction, and after an interrupted one.
func (l *Log) TruncationFloor() int64 {
	cleaning := l.cleaning.Load() // first, because markCleaned resets it last
	return max(cleaning, l.cleaned.Load())
}

// raiseFloor durably raises TruncationFloor to c.end, before the compaction removes anything.
func (c *compaction) raiseFloor() error {
	l := c.l
	l.disk.lock()
	defer l.disk.unlock()
	if err := errors.Join(l.writable(), c.logChanged()); err != nil || c.end <= l.cleaning.Load() {
		return err
	}
	if err := l.writeCleaning(c.end); err != nil {
		return l.failUnlessNoSpace("compact", err)
	}
	return nil
}

// writeCleaning stores Log.cleaning. l.disk must be held.
func (l *Log) writeCleaning(offset int64) error {
	if err := writeFixedFile(l.opts.FS, filepath.Join(l.dir, cleaningName), cleanedMagic, cleanedMark{upTo: offset}.encode()); err != nil {
		return err
	}
	l.cleaning.Store(offset)
	return nil
}

// maybeEndCleaning removes the file once CleanedOffset has reached its offset. l.disk must be held.
func (l *Log) maybeEndCleaning() error {
	if l.cleaned.Load() < l.cleaning.Load() {
		return nil
	}
	l.cleaning.Store(0)
	return removeFile(l.opts.FS, filepath.Join(l.dir, cleaningName))
}

// loadCleaning sets Log.cleaning if names has the file.
func (l *Log) loadCleaning(names []string) error {
	if !slices.Contains(names, cleaningName) {
		return nil
	}
	m, err := readCleanedMark(l.opts.FS, filepath.Join(l.dir, cleaningName))
	if errors.Is(err, disk.ErrDamaged) {
		l.recovered.repaired(cleaningName)
		return nil
	}
	l.cleaning.Store(m.upTo)
	return err
}
