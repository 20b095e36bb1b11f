package partlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

const (
	cleanedName      = "cleaned"
	cleanedMagic     = "SKCL"
	cleanedBodyBytes = 24
	// cleanedSuffix marks a compacted segment that has not replaced the original segments yet.
	cleanedSuffix = ".log.cleaned"
)

// cleanedMark is the content of the file "cleaned". It stores the progress of compaction, and makes the replacement of
// several segments by one atomic:
//
//  1. Write and sync the new segment as BASE.log.cleaned.
//  2. Write the mark with base and end. This is the commit point.
//  3. Rename the new segment to BASE.log and delete the other old segments.
//  4. Write the mark without base and end.
//
// After a crash before step 2, Open deletes the new segment. After a later crash, Open completes steps 3 and 4.
//
// One rename is not enough. Suppose that segments 0, 100 and 200 become one, and the process dies after the rename.
// Segment 0 now ends at 300 and overlaps the other two, which looks like damage. The mark {base: 0, end: 300}
// identifies them as leftovers. Kafka encodes these states in file name suffixes.
type cleanedMark struct {
	// upTo is Log.cleaned.
	upTo int64
	// base and end are the offset range that is being replaced. Both are 0 if no replacement is in progress.
	base, end int64
}

func (m cleanedMark) replaces() bool { return m.end > m.base }

func (m cleanedMark) encode() []byte {
	out := make([]byte, 0, cleanedBodyBytes)
	for _, v := range [...]int64{m.upTo, m.base, m.end} {
		out = binary.BigEndian.AppendUint64(out, uint64(v))
	}
	return out
}

// write stores the mark. A commit point is never written in place, so after ErrNoSpace it has certainly not passed.
func (m cleanedMark) write(fsys vfs.FS, dir string) error {
	if m.replaces() {
		return writeSmallFile(fsys, filepath.Join(dir, cleanedName), cleanedMagic, m.encode(), true)
	}
	return writeFixedFile(fsys, filepath.Join(dir, cleanedName), cleanedMagic, m.encode())
}

// syncAndWrite syncs the directory and then writes the mark. Without the sync, a power cut could keep the mark but lose
// the earlier creation, rename or deletion of a segment.
func (m cleanedMark) syncAndWrite(fsys vfs.FS, dir string) error {
	if err := fsys.SyncDir(dir); err != nil {
		return err
	}
	return m.write(fsys, dir)
}

func readCleanedMark(fsys vfs.FS, name string) (cleanedMark, error) {
	body, err := readSmallFile(fsys, name, cleanedMagic)
	if err != nil {
		return cleanedMark{}, err
	}
	return decodeCleanedMark(body)
}

func decodeCleanedMark(body []byte) (cleanedMark, error) {
	if len(body) != cleanedBodyBytes {
		return cleanedMark{}, fmt.Errorf("%w: %d bytes, want %d", disk.ErrDamaged, len(body), cleanedBodyBytes)
	}
	be := binary.BigEndian
	m := cleanedMark{int64(be.Uint64(body)), int64(be.Uint64(body[8:])), int64(be.Uint64(body[16:]))}
	if m.upTo < 0 || m.base < 0 || m.end < m.base {
		return cleanedMark{}, fmt.Errorf("%w: invalid offsets %+v", disk.ErrDamaged, m)
	}
	return m, nil
}

// replace replaces a group of segments with their compacted version. It performs steps 2 to 4 of cleanedMark.
func (l *Log) replace(c *compaction, group []*segment, r *segmentWriter) error {
	l.disk.lock()
	defer l.disk.unlock()
	// Truncation and retention need l.disk, so the result of this check stays valid.
	if err := errors.Join(l.writable(), c.logChanged()); err != nil {
		return err
	}
	if err := l.leaveJournal(); err != nil {
		return err
	}
	// A snapshot from before a removed marker can have its transaction open, and a replay would never end it. The
	// directory sync below makes the deletion durable before the commit point.
	if r.removedMarker != NoOffset {
		if err := l.removeSnapshots(func(offset int64) bool { return offset <= r.removedMarker }); err != nil {
			return l.fail("compact", err)
		}
	}
	m := cleanedMark{upTo: l.cleaned.Load(), base: group[0].base, end: c.endOf(group[len(group)-1])}
	if err := m.syncAndWrite(l.opts.FS, l.dir); err != nil {
		return l.failUnlessNoSpace("compact", err)
	}
	s := newSegment(l, m.base, false)
	s.size.Store(r.position)
	s.synced = r.position
	s.setIndex(r.index)
	s.aborts.Store(r.abortIndex())
	if err := l.swap(c, group, s); err != nil {
		return l.fail("compact", err)
	}
	if err := l.endReplacing(m, group); err != nil {
		return l.fail("compact", err)
	}
	return unlessNoSpace(s.saveIndex(false))
}

// swap renames the new segment and publishes it. It changes the generation so that concurrent reads retry: a reader of
// the old segment could reopen the file by name and get the new content. l.disk must be held.
func (l *Log) swap(c *compaction, group []*segment, s *segment) error {
	l.writer.lock()
	defer l.writer.unlock()
	l.generation.Add(1)
	defer func() { c.generation = l.generation.Add(1) }()
	err := l.opts.FS.Rename(segmentFile(l.dir, s.base, cleanedSuffix), segmentFile(l.dir, s.base, logSuffix))
	if err != nil {
		return err
	}
	v := l.view.Load()
	segments := make([]*segment, 0, len(v.segments))
	for _, old := range v.segments {
		switch {
		case old == group[0]:
			segments = append(segments, s)
		case old.base < s.base || old.base > group[len(group)-1].base:
			segments = append(segments, old)
		}
	}
	l.untouched.Store(false)
	c.v = &view{segments: segments, start: v.start, epochs: v.epochs}
	l.view.Store(c.v)
	return nil
}

// endReplacing deletes the files of the replaced segments and resets the mark. l.disk must be held.
func (l *Log) endReplacing(m cleanedMark, group []*segment) error {
	err := group[0].close()
	for _, suffix := range indexSuffixes {
		err = errors.Join(err, removeFile(l.opts.FS, segmentFile(l.dir, m.base, suffix)))
	}
	for _, s := range group[1:] {
		err = errors.Join(err, s.remove())
	}
	if err != nil {
		return err
	}
	return cleanedMark{upTo: m.upTo}.syncAndWrite(l.opts.FS, l.dir)
}

// markCleaned stores the new CleanedOffset, unless the log was truncated in the meantime.
func (l *Log) markCleaned(upTo int64, generation uint64) error {
	l.disk.lock()
	defer l.disk.unlock()
	if err := l.writable(); err != nil {
		return err
	}
	if l.generation.Load() != generation {
		return errLogChanged
	}
	if err := (cleanedMark{upTo: upTo}).write(l.opts.FS, l.dir); err != nil {
		return l.failUnlessNoSpace("compact", err)
	}
	l.cleaned.Store(upTo)
	return l.maybeEndCleaning()
}

// lowerCleanedOffset lowers CleanedOffset to end before a truncation, so that records appended later count as dirty.
// l.disk must be held.
func (l *Log) lowerCleanedOffset(end int64) error {
	if l.cleaning.Load() > end {
		if err := l.writeCleaning(end); err != nil {
			return err
		}
	}
	if l.cleaned.Load() <= end {
		return nil
	}
	if err := (cleanedMark{upTo: end}).write(l.opts.FS, l.dir); err != nil {
		return err
	}
	l.cleaned.Store(end)
	return nil
}

// resumeCleaning completes or discards a replacement that a crash interrupted; see cleanedMark. It must run before the
// segments are loaded. It returns the remaining file names.
func (l *Log) resumeCleaning(names []string) ([]string, error) {
	if err := l.loadCleaning(names); err != nil {
		return nil, err
	}
	fsys, m := l.opts.FS, cleanedMark{}
	if slices.Contains(names, cleanedName) {
		var err error
		m, err = readCleanedMark(fsys, filepath.Join(l.dir, cleanedName))
		if err != nil && !errors.Is(err, disk.ErrDamaged) {
			return nil, err
		}
		if err != nil {
			// Without the mark the whole log counts as dirty, which costs one extra compaction.
			l.recovered.repaired(cleanedName)
		}
	}
	l.cleaned.Store(m.upTo)
	fresh := filepath.Base(segmentFile(l.dir, m.base, cleanedSuffix))
	kept := names[:0]
	for _, name := range names {
		var err error
		switch {
		case m.replaces() && name == fresh:
			err = noSpace(fsys.Rename(filepath.Join(l.dir, fresh), segmentFile(l.dir, m.base, logSuffix)))
		case strings.HasSuffix(name, cleanedSuffix), m.replaced(name):
			err = removeFile(fsys, filepath.Join(l.dir, name))
		default:
			kept = append(kept, name)
		}
		if err != nil {
			return nil, err
		}
	}
	if !m.replaces() {
		return kept, nil
	}
	return kept, cleanedMark{upTo: m.upTo}.syncAndWrite(fsys, l.dir)
}

// replaced reports whether the replacement deletes the named file. It deletes all files in its range except the first
// segment's log file, which it overwrites.
func (m cleanedMark) replaced(name string) bool {
	for _, suffix := range append([]string{logSuffix}, indexSuffixes...) {
		for _, base := range offsetsOf([]string{name}, suffix) {
			return m.base < base && base < m.end || m.replaces() && base == m.base && suffix != logSuffix
		}
	}
	return false
}

// cleaningName is the file with the offset up to which an unfinished compaction has read its keys. From its first
// segment on, that compaction removes older values in favour of those records, but it advances CleanedOffset only at
// its end.
const cleaningName = "cleaning"

// TruncationFloor returns the lowest offset to which the log can be truncated without losing keys. Compaction has
// removed older values of the keys below it.
// It is above CleanedOffset during a compaction, and after an interrupted one.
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
	err := writeFixedFile(l.opts.FS, filepath.Join(l.dir, cleaningName), cleanedMagic, cleanedMark{upTo: offset}.encode())
	if err != nil {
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
