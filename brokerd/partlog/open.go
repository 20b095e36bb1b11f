package partlog

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/invariants"
)

// Open opens the log in dir. For a new log it creates only the directory. If the log was not closed cleanly, Open
// verifies the batches after the recovery point and truncates at the first invalid one.
// Log.Recovered reports the result.
//
// It returns ErrIdentity if dir belongs to a different partition, and ErrUnsupportedVersion if a newer build wrote it.
// It returns ErrNoSpace if the disk has no space for a new log.
func Open(dir string, opts Options) (*Log, error) {
	l := &Log{dir: dir, opts: opts.withDefaults()}
	l.recovered = Recovered{CutAt: NoOffset, LostTo: NoOffset}
	names, err := l.prepareDir()
	if err == nil {
		names, err = l.resumeCleaning(names)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", dir, err)
	}
	if len(names) == 0 {
		l.openBlank()
	} else if err := l.load(names); err != nil {
		return nil, fmt.Errorf("open %s: %w", dir, err)
	}
	l.opts.SaveTail = nil // frees its memory
	l.findTransactionalEnd()
	return l, nil
}

// prepareDir creates the directory if necessary, handles temporary files and marks, and returns the other names.
func (l *Log) prepareDir() ([]string, error) {
	fsys := l.opts.FS
	names, err := fsys.ReadDir(l.dir)
	if isNotExist(err) {
		err = noSpace(fsys.MkdirAll(l.dir))
	}
	if err != nil {
		return nil, err
	}
	var kept []string
	for _, name := range l.readCompleteMark(names) {
		switch {
		case strings.HasSuffix(name, tmpSuffix):
			err = removeFile(fsys, filepath.Join(l.dir, name))
		case name == cutName:
			l.wasCut.Store(true)
			l.recovered.CutBefore = true
		case name == removingName:
			err = finishRemoval(fsys, l.dir)
		case IsJournalMark(name):
			err = l.removeOldJournalMark(name)
		default:
			kept = append(kept, name)
		}
		if err != nil {
			return nil, err
		}
	}
	return kept, nil
}

// contents is what Open found in the directory.
type contents struct {
	names []string
	meta  meta
	// known is true if partition.meta could be read.
	known    bool
	segments []*segment
}

// load opens the segments, with recovery unless the clean mark is valid. Recovery may have shortened the log, so it
// then lowers the compacted offset to match.
func (l *Log) load(names []string) error {
	c, err := l.readContents(names)
	switch {
	case err != nil:
	case len(c.segments) > 0 && c.cleanlyClosed():
		err = l.openClean(c)
	default:
		err = l.recover(c)
	}
	if invariants.Enabled && err == nil {
		l.assertLossReported(c.meta.recoveryPoint)
	}
	if err == nil {
		err = l.removeOrphanIndexes(names)
	}
	if err == nil {
		err = l.lowerCleanedOffset(l.next)
	}
	if err == nil && slices.Contains(names, DamagedName) {
		err = l.loadDamage()
	}
	if err != nil {
		for _, s := range c.segments {
			err = errors.Join(err, s.close())
		}
	}
	return err
}

// removeOrphanIndexes removes indexes that have no segment.
func (l *Log) removeOrphanIndexes(names []string) error {
	bases := make(map[int64]bool)
	for _, s := range l.view.Load().segments {
		bases[s.base] = true
	}
	for _, suffix := range indexSuffixes {
		for _, base := range offsetsOf(names, suffix) {
			if bases[base] {
				continue
			}
			if err := removeFile(l.opts.FS, segmentFile(l.dir, base, suffix)); err != nil {
				return err
			}
		}
	}
	return nil
}

// readContents reads partition.meta and the size of each segment.
func (l *Log) readContents(names []string) (contents, error) {
	c := contents{names: names}
	var err error
	c.meta, err = readMeta(l.opts.FS, l.dir)
	switch {
	case err == nil:
		c.known = true
	case errors.Is(err, disk.ErrDamaged):
		l.recovered.repaired(metaName)
	case !isNotExist(err):
		return c, err
	}
	if err := l.checkIdentity(&c); err != nil {
		return c, err
	}
	for _, base := range offsetsOf(names, logSuffix) {
		s := newSegment(l, base, false)
		err := s.withFile(func(file vfs.File) error {
			size, err := file.Size()
			s.size.Store(size)
			return err
		})
		if err != nil {
			return c, err
		}
		c.segments = append(c.segments, s)
	}
	if len(c.segments) > 0 && !c.known && isNotExist(err) {
		l.recovered.repaired(metaName)
	}
	return c, nil
}

// checkIdentity checks that the directory belongs to the partition in Options.
func (l *Log) checkIdentity(c *contents) error {
	if !c.known {
		return nil
	}
	asked := l.opts.TopicID != [16]byte{}
	if asked && (c.meta.topicID != l.opts.TopicID || c.meta.partition != l.opts.Partition) {
		return fmt.Errorf("%w: found %x-%d, want %x-%d", ErrIdentity,
			c.meta.topicID, c.meta.partition, l.opts.TopicID, l.opts.Partition)
	}
	l.opts.TopicID, l.opts.Partition = c.meta.topicID, c.meta.partition
	return nil
}

// cleanlyClosed reports whether the clean mark is set and still matches the segments.
//
// It also checks for damage that shows without reading a record: an empty sealed segment, or a missing first segment.
// Recovery then runs and reports which offsets are lost.
func (c contents) cleanlyClosed() bool {
	last := c.segments[len(c.segments)-1]
	if !c.known || !c.meta.clean || last.base != c.meta.activeBase || last.size.Load() != c.meta.activeSize {
		return false
	}
	for i, s := range c.segments[:len(c.segments)-1] {
		if s.size.Load() == 0 && c.segments[i+1].base > c.meta.start {
			return false
		}
	}
	return c.segments[0].base <= c.meta.start
}

// openClean opens a cleanly closed log without verifying its batches.
func (l *Log) openClean(c contents) error {
	epochs, err := readEpochs(l.opts.FS, l.dir)
	if errors.Is(err, disk.ErrDamaged) || isNotExist(err) && c.meta.end > c.segments[0].base {
		// Rebuild the epoch history from the batches.
		return l.recover(c)
	}
	if err != nil && !isNotExist(err) {
		return err
	}
	for _, s := range c.segments {
		s.synced = s.size.Load()
	}
	// A power cut can make an old mark valid again, beside the epochs of the batches that it has lost.
	v := &view{segments: c.segments, start: c.meta.start, epochs: epochs.truncateEnd(c.meta.end + 1)}
	if err := v.active().loadIndex(); err != nil {
		return err
	}
	if err := l.loadProducers(v, c.meta.end); err != nil {
		return err
	}
	l.install(v, c.meta.end)
	l.flushed.Store(c.meta.end)
	l.savedPoint, l.epochsSaved = c.meta.recoveryPoint, epochs
	l.untouched.Store(true)
	l.foundSynced = true
	return nil
}

// install publishes v with the given end offset.
func (l *Log) install(v *view, end int64) {
	l.next = end
	l.end.Store(end)
	l.view.Store(v)
}

// A log that never had a record is blank: its directory exists and is empty. Opening and closing such a log
// writes nothing, so a topic with thousands of partitions is cheap until it is used.
//
// The first append creates partition.meta and then the segment. It syncs neither. The first flush syncs the directory
// and its parent, as for any new segment.

// openBlank opens a log whose directory is empty.
func (l *Log) openBlank() {
	l.blank = true
	l.untouched.Store(true)
	l.producers = newProducers(l.opts.MaxProducers)
	l.publishUndecided()
	l.view.Store(&view{segments: []*segment{newSegment(l, 0, true)}})
}

// createFiles creates partition.meta and the file of the active segment, if they do not exist yet. partition.meta comes
// first: a log with records must have it, because a full disk can only overwrite it in place. l.writer must be held.
func (l *Log) createFiles() error {
	if l.blank {
		if err := writeMeta(l.opts.FS, l.dir, l.currentMeta(false), false); err != nil {
			return err
		}
		l.blank = false
		l.untouched.Store(false)
	}
	return l.view.Load().active().create()
}
