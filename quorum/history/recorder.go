package history

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/feed"
)

const (
	// flushInterval is the longest delay until readers see an entry.
	flushInterval = 200 * time.Millisecond
	// syncInterval is the longest delay until an entry is durable. Retention runs at the same interval.
	syncInterval = time.Second
	// retryInterval is the pause after a disk error.
	retryInterval = 10 * time.Second
)

// SyncTimeout is how long a snapshot or a reader should wait in Recorder.Sync.
const SyncTimeout = 10 * time.Second

// Recorder copies a node's feed into a Log. After a disk error it pauses and retries, and the node keeps running.
// Entries that leave the feed in the meantime become a hole.
type Recorder struct {
	log    *Log
	feed   *feed.Feed
	logger hclog.Logger
	// syncRequests carries the reply channels of Sync calls.
	syncRequests chan chan<- error
	// verified carries the requests of Install calls.
	verified chan installation
	// fault is the current disk error, or nil.
	fault atomic.Pointer[error]
	// first is the image that MarkStart has saved, or nil. Run owns it.
	first *fsm.Image
}

type installation struct {
	fill *Fill
	done chan<- error
}

// NewRecorder returns a Recorder. Call Run to start it.
func NewRecorder(l *Log, f *feed.Feed, logger hclog.Logger) *Recorder {
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	return &Recorder{log: l, feed: f, logger: logger, syncRequests: make(chan chan<- error), verified: make(chan installation)}
}

// MarkStart makes a new history begin at the feed's current image, even if entries arrive before Run is scheduled. Call
// it before Run.
func (r *Recorder) MarkStart() { r.first = r.feed.Image() }

// Log returns the log that r writes.
func (r *Recorder) Log() *Log { return r.log }

// Fault returns the error that currently prevents recording, or nil.
func (r *Recorder) Fault() error {
	if f := r.fault.Load(); f != nil {
		return *f
	}
	return nil
}

// Sync waits until every entry published before the call is durable. It fails on a disk error or when ctx is done.
func (r *Recorder) Sync(ctx context.Context) error {
	done := make(chan error, 1)
	select {
	case r.syncRequests <- done:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Install adds f to the log. f must have passed Verify.
func (r *Recorder) Install(ctx context.Context, f *Fill) error {
	done := make(chan error, 1)
	select {
	case r.verified <- installation{fill: f, done: done}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return <-done // Run uses f until it replies, so ctx must not end this wait
}

// Run records until ctx is done, then closes the log.
func (r *Recorder) Run(ctx context.Context) error {
	flush, sync := time.NewTicker(flushInterval), time.NewTicker(syncInterval)
	defer flush.Stop()
	defer sync.Stop()
	for {
		changed, err := r.catchUp()
		if r.setFault(err); err != nil {
			if !r.pause(ctx, err) {
				return nil
			}
			continue
		}
		select {
		case <-ctx.Done():
			return r.end()
		case <-changed:
		case <-flush.C:
			err = r.log.Flush()
		case now := <-sync.C:
			err = r.maintain(now)
		case done := <-r.syncRequests:
			err = r.syncFor(done)
		case i := <-r.verified:
			i.done <- r.log.install(i.fill)
		}
		if err != nil {
			r.abandon(err)
		}
	}
}

// setFault stores err, and logs when recording stops or resumes.
func (r *Recorder) setFault(err error) {
	switch failed := r.Fault() != nil; {
	case err != nil && !failed:
		r.logger.Error("history recording paused; the history may have a gap", "error", err)
	case err == nil && failed:
		r.logger.Info("history recording resumed")
	}
	if err == nil {
		r.fault.Store(nil)
	} else {
		r.fault.Store(&err)
	}
}

// end records the remaining entries and closes the log.
func (r *Recorder) end() error {
	_, err := r.catchUp()
	return errors.Join(err, r.log.Close())
}

// maintain syncs the log, replaces the active segment if a reader found it damaged, and applies retention.
func (r *Recorder) maintain(now time.Time) error {
	if err := r.log.Sync(); err != nil {
		return err
	}
	if img := r.log.Image(); img != nil && r.log.lastIsDamaged() {
		if err := r.log.Begin(img); err != nil {
			return err
		}
	}
	removed, err := r.log.Retain(now)
	if removed > 0 {
		r.logger.Info("deleted old history segments", "segments", removed)
	}
	return err
}

func (r *Recorder) syncFor(done chan<- error) error {
	_, err := r.catchUp()
	if err == nil {
		err = r.log.Sync()
	}
	done <- err
	return err
}

// abandon closes the active segment after a failed write. catchUp then starts a new one.
func (r *Recorder) abandon(err error) {
	r.logger.Error("history write failed", "error", err)
	r.log.Abandon()
}

// pause waits for retryInterval and fails all requests in the meantime. It returns false if ctx is done.
func (r *Recorder) pause(ctx context.Context, fault error) bool {
	r.log.Abandon()
	retry := time.NewTimer(retryInterval)
	defer retry.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-retry.C:
			return true
		case done := <-r.syncRequests:
			done <- fault
		case i := <-r.verified:
			i.done <- fault
		}
	}
}

// catchUp appends all published entries. It returns a channel that is closed when there are more.
func (r *Recorder) catchUp() (<-chan struct{}, error) {
	for {
		changed := r.feed.Changed()
		current := r.feed.Image()
		if current == nil {
			return changed, nil
		}
		if err := r.ensureSegment(current); err != nil {
			return nil, err
		}
		cursor := r.feed.Cursor(r.log.Image().NextOffset())
		e, more, err := cursor.TryNext()
		switch {
		case errors.Is(err, feed.ErrReset):
			continue
		case errors.Is(err, feed.ErrTooOld):
			if err := r.log.Begin(r.feed.Image()); err != nil {
				return nil, err
			}
			continue
		case e == nil:
			return more, nil
		}
		if err := r.appendAll(cursor, e); err != nil {
			return nil, err
		}
	}
}

// ensureSegment starts a segment unless one of the current lineage is open. The log may be ahead of current, because a
// restarted node replays entries that are already recorded.
func (r *Recorder) ensureSegment(current *fsm.Image) error {
	if r.first != nil {
		current, r.first = r.first, nil
	}
	if own := r.log.Image(); own != nil && own.Lineage().ID == current.Lineage().ID {
		return nil
	}
	return r.log.Begin(current)
}

// appendAll appends e and the entries that the cursor has ready.
func (r *Recorder) appendAll(cursor *feed.Cursor, e *controllerv1.EntryApplied) error {
	for e != nil {
		if err := r.log.Append(e); err != nil {
			return err
		}
		next, _, err := cursor.TryNext()
		if err != nil {
			return nil //nolint:nilerr // catchUp handles the error with a new cursor
		}
		e = next
	}
	return nil
}
