package partlog

import (
	"errors"
	"time"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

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

// RollIfOlder seals the active segment if its first batch has reached the given age, so that it can be compacted without
// another append.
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
// untilMs. Otherwise a broker that restarts more often than segment.ms would never roll by age. Log.writer must be held.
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
