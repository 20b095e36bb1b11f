package partlog

import (
	"errors"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// rollFor returns the segment to write a batch to, and rolls if the active one is full. l.writer must be held.
func (l *Log) rollFor(h recordbatch.Header) (*segment, error) {
	active := l.view.Load().active()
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
