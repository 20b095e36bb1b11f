package partlog

import (
	"errors"
	"fmt"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// rollFor returns the segment to write a batch to, and rolls if the active one is full. l.writer must be held.
func (l *Log) rollFor(h recordbatch.Header) (*segment, error) {
	active := l.view.Load().active()
	if !active.full(h, 0, l.opts.Now().UnixMilli()) {
		return active, nil
	}
	return l.roll()
}

// roll seals the active segment and starts a new one. It leaves the fsync and the index files to the next Retain, so
// the append that causes the roll does not wait for them. l.writer must be held.
//
// It encodes the producer state now, because only now does that state match the segment boundary. When retention later
// deletes the sealed segment, replay can start at this snapshot.
func (l *Log) roll() (*segment, error) {
	v := l.view.Load()
	active := newSegment(l, l.next, true)
	if err := active.withFile(func(file File) error { return file.Truncate(0) }); err != nil {
		return nil, fmt.Errorf("%w: new segment in %s: %w", ErrStorage, l.dir, errors.Join(err, active.close()))
	}
	l.untouched.Store(false)
	l.snapshotProducers(l.next)
	segments := append(v.segments[:len(v.segments):len(v.segments)], active)
	l.view.Store(&view{segments: segments, start: v.start, epochs: v.epochs})
	return active, nil
}
