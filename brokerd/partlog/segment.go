package partlog

import (
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// noTimestamp is the highest timestamp of an empty segment or of a batch without timestamps.
const noTimestamp int64 = -1

// segment is one log file and its indexes. A log is split into segments so that retention can delete old data by
// deleting files. Only the last segment is appended to; the others are sealed.
type segment struct {
	opts  *Options
	dir   string
	base  int64
	log   *vfs.Handle
	fresh bool // created since the last directory sync; guarded by Log.disk

	// size is the length of the complete batches in the file. Readers stop there, so they never see a partial write. It
	// changes only under Log.writer.
	size atomic.Int64
	// sent is at most the mark of the file; see sent.go.
	sent atomic.Int64
	// index is the in-memory index. If it is nil, the index file is used.
	index atomic.Pointer[index]
	// newest is the highest timestamp, and newestOffset is the base offset of the first batch with it. They are valid
	// once index or onFile is set.
	newest, newestOffset atomic.Int64
	// transactional is true if a batch opens, continues or ends a transaction. It is valid like newest.
	transactional atomic.Bool
	// aborts is nil until Log.abortsOf has loaded it. The active segment's is always in memory.
	aborts atomic.Pointer[abortIndex]

	// builder extends the index on append. Log.writer guards it.
	builder indexBuilder
	// openedMs is the broker's time at the first append, or when the segment was opened. In that case reopened is set
	// until restoreAge has corrected it. Log.writer guards both.
	openedMs int64
	reopened bool
	// synced is the size at the last fsync. Log.disk guards it.
	synced int64
	// savedBytes is the size of the prefix that the index file describes, or 0 if that is unknown; see resume.go.
	// Log.disk guards it.
	savedBytes int64

	// loading is held while an index is loaded or rebuilt. Rebuilding aborts also acquires that of earlier segments.
	loading gate
	// onFile is nil until the index file has been verified.
	onFile atomic.Pointer[indexFile]
}

// newSegment returns the segment at base without opening it. If create is true, the segment is empty and has no file
// until segment.create.
func newSegment(l *Log, base int64, create bool) *segment {
	s := &segment{opts: &l.opts, dir: l.dir, base: base, fresh: create, reopened: !create}
	s.log = vfs.NewHandle(l.opts.FS, l.opts.Files, segmentFile(l.dir, base, logSuffix), create)
	s.openedMs = l.opts.Now().UnixMilli()
	if create {
		s.setIndex(newIndexBuilder(base, l.opts.IndexIntervalBytes))
		s.aborts.Store(noTransactions)
	}
	return s
}

// setIndex publishes the index that b has built.
func (s *segment) setIndex(b indexBuilder) {
	s.builder = b
	s.transactional.Store(b.transactional)
	s.newest.Store(b.newest)
	s.newestOffset.Store(b.newestOffset)
	if len(b.entries) == 0 {
		s.index.Store(noEntries)
		return
	}
	s.index.Store(&index{entries: b.entries})
}

// addToIndex adds a written batch to the index.
func (s *segment) addToIndex(h recordbatch.Header, position int64) {
	entries, transactional := len(s.builder.entries), s.builder.transactional
	s.builder.add(h, position)
	if s.builder.transactional != transactional {
		s.transactional.Store(true)
	}
	s.newest.Store(s.builder.newest)
	s.newestOffset.Store(s.builder.newestOffset)
	if len(s.builder.entries) > entries {
		s.index.Store(&index{entries: s.builder.entries})
	}
}

// full reports whether the batch h needs a new segment after pending more bytes are written. The limits are size, age
// and the 32-bit relative offsets of the index, as in Kafka's LogSegment.shouldRoll. An empty segment accepts any
// batch.
//
// The age is measured on the broker's clock, so a producer with old timestamps cannot force a roll for each batch.
func (s *segment) full(h recordbatch.Header, pending, nowMs int64) bool {
	size := s.size.Load() + pending
	switch {
	case size == 0:
		return false
	case size+h.Size() > s.opts.SegmentBytes:
		return true
	case h.LastOffset()-s.base > math.MaxInt32:
		return true
	}
	return nowMs-s.openedMs >= s.opts.SegmentAge.Milliseconds()
}

// walker returns a walker that starts at position and uses window as its buffer.
func (s *segment) walker(file vfs.File, window []byte, position int64) walker {
	return walker{file: file, position: position, limit: s.size.Load(), window: window}
}

// scan runs walk with a walker that starts at position and has a large buffer.
// It does nothing at the end of the segment.
func (s *segment) scan(position int64, walk func(w *walker) error) error {
	if position >= s.size.Load() {
		return nil
	}
	window := scanWindows.Get().(*[]byte)
	defer scanWindows.Put(window)
	return s.withFile(func(file vfs.File) error {
		w := s.walker(file, *window, position)
		return walk(&w)
	})
}

// create creates the file of a new segment, unless it has done so before. Log.writer must be held.
func (s *segment) create() error {
	if !s.log.Missing() {
		return nil
	}
	file, err := s.log.Acquire()
	if err != nil {
		return noSpace(err)
	}
	defer s.log.Release()
	return file.Truncate(0)
}

// withFile runs use on the open log file. It does nothing if the segment has no file yet, because such a segment has
// nothing to read or sync.
func (s *segment) withFile(use func(vfs.File) error) error {
	if s.size.Load() == 0 && s.log.Missing() {
		return nil
	}
	return s.log.With(use)
}

// close closes the segment's files. Reads in progress can finish.
func (s *segment) close() error {
	return errors.Join(s.log.Drop(), s.closeIndexFile(), s.closeAborts())
}

// remove closes the segment and deletes its files. If a crash leaves only the indexes, Open deletes them.
func (s *segment) remove() error {
	err := s.close()
	for _, suffix := range append([]string{logSuffix}, indexSuffixes...) {
		err = errors.Join(err, removeFile(s.opts.FS, segmentFile(s.dir, s.base, suffix)))
	}
	return err
}

// rollFor returns the segment to write a batch to, and rolls if the active one is full. l.writer must be held.
func (l *Log) rollFor(h recordbatch.Header) (*segment, error) {
	active := l.view.Load().active()
	active.restoreAge(h.MaxTimestamp)
	if active.full(h, 0, l.opts.Now().UnixMilli()) || active.aborts.Load().count >= segmentAbortsMax {
		var err error
		if active, err = l.roll(); err != nil {
			return nil, err
		}
	}
	if err := l.createFiles(); err != nil {
		return nil, l.writeError("new segment in", err)
	}
	return active, nil
}

// RollIfOlder seals the active segment if its first batch has reached the given age, so that it can be compacted
// without another append.
func (l *Log) RollIfOlder(age time.Duration) error {
	l.writer.lock()
	defer l.writer.unlock()
	active, nowMs := l.view.Load().active(), l.opts.Now().UnixMilli()
	if err := l.writable(); err != nil || active.size.Load() == 0 {
		return err
	}
	if active.restoreAge(nowMs); nowMs-active.openedMs < age.Milliseconds() {
		return nil
	}
	_, err := l.roll()
	return err
}

// restoreAge estimates the age of a segment that an earlier process began, from the timestamp of its first batch to
// untilMs. Otherwise a broker that restarts more often than segment.ms would never roll by age.
// Log.writer must be held.
func (s *segment) restoreAge(untilMs int64) {
	if s.reopened && s.size.Load() > 0 {
		// An unreadable old batch must not fail an append. Its readers report it.
		_ = s.visit(0, func(_ vfs.File, h recordbatch.Header, _ int64) (more bool, _ error) {
			if h.MaxTimestamp >= 0 && h.MaxTimestamp < untilMs {
				s.openedMs = min(s.openedMs, s.opts.Now().UnixMilli()-(untilMs-h.MaxTimestamp))
			}
			return h.RecordCount == 0, nil
		})
	}
	s.reopened = false
}

// roll seals the active segment and starts a new one. It leaves the fsync and the index files to the next Retain, so
// the append that causes the roll does not wait for them. l.writer must be held.
//
// It encodes the producer state now, because only now does that state match the segment boundary. When retention later
// deletes the sealed segment, replay can start at this snapshot.
func (l *Log) roll() (*segment, error) {
	v := l.view.Load()
	active := newSegment(l, l.next, true)
	if err := unlessNoSpace(active.create()); err != nil {
		return nil, l.writeError("new segment in", errors.Join(err, active.close()))
	}
	l.untouched.Store(false)
	l.snapshotProducers(l.next)
	segments := append(v.segments[:len(v.segments):len(v.segments)], active)
	l.view.Store(&view{segments: segments, start: v.start, epochs: v.epochs})
	return active, nil
}
