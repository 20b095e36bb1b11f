package metadata

import (
	"errors"
	"fmt"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/invariants"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Entry folds an entry, writes it to the local log and notifies the subscribers. After an error, the source must
// restart its stream from Position.
func (f *Follower) Entry(e *controllerv1.EntryApplied) error {
	img := f.Image()
	if img == nil {
		return errors.New("received a metadata entry before the first snapshot")
	}
	if f.Frozen() != nil || e.GetFirstMetadataOffset() < img.NextOffset() {
		return nil
	}
	res, err := fold(img, e)
	switch {
	case err != nil:
		f.freeze(err)
		return nil
	case res.Outcome == fsm.Dropped:
		return fmt.Errorf("entry at metadata offset %d does not follow the broker's metadata: %w",
			e.GetFirstMetadataOffset(), res.Mismatch)
	case res.Outcome == fsm.Broken:
		f.freeze(res.Err)
		return nil
	}
	if res.Alarm != nil {
		f.raiseAlarm(res.Alarm, e.GetFirstMetadataOffset())
	}
	if err := f.write(e); err != nil {
		f.fatal(err)
		return err
	}
	f.confirmed.Store(true)
	f.image.Store(res.Image)
	if invariants.Enabled {
		f.assertDeletionsStopped(res)
	}
	f.notify(res.Delta, res.Image)
	f.maybeWriteImage(res.Image)
	return nil
}

func (f *Follower) write(e *controllerv1.EntryApplied) error {
	f.storeMu.Lock()
	defer f.storeMu.Unlock()
	defer f.writes.End(f.writes.Begin())
	return f.store.append(e)
}

// freeze stops updating the image until the next snapshot arrives (I3).
func (f *Follower) freeze(err error) {
	err = fmt.Errorf("the image is frozen at metadata offset %d: %w", f.Image().AppliedOffset(), err)
	f.frozen.Store(&err)
	f.cfg.Logger.Error("cannot apply a committed metadata entry; serving the last good metadata", "error", err)
}

// raiseAlarm records a digest mismatch. Only a restart or a new lineage clears the alarm.
func (f *Follower) raiseAlarm(m *fsm.Mismatch, offset int64) {
	if f.Alarm() != nil {
		return
	}
	err := fmt.Errorf("this broker's metadata differs from the controller's before metadata offset %d: %w", offset, m)
	f.alarm.Store(&err)
	f.cfg.Logger.Error("metadata checksum mismatch; all deletion of data is paused", "error", err)
}

// Snapshot replaces the image. After ErrBehind the source should try again. Other errors are fatal.
func (f *Follower) Snapshot(img *fsm.Image) error {
	old := f.Image()
	if err := f.checkSnapshot(old, img); err != nil {
		if !errors.Is(err, ErrBehind) {
			f.fatal(err)
		}
		return err
	}
	if err := f.store.skipIfFull(f.replace(img)); err != nil {
		f.fatal(err)
		return err
	}
	if old == nil {
		empty, err := EmptyLike(img)
		if err != nil {
			return err
		}
		old = empty
	}
	f.frozen.Store(nil)
	if img.Lineage().ID != old.Lineage().ID {
		f.alarm.Store(nil) // the mismatch was in the previous lineage
	}
	f.confirmed.Store(true)
	f.image.Store(img)
	f.cfg.Logger.Info("installed metadata snapshot", "lineage", img.Lineage().ID, "metadata_offset", img.AppliedOffset())
	f.notify(fsm.Diff(old, img), img)
	return nil
}

// replace writes img to disk and starts a new log file after it.
func (f *Follower) replace(img *fsm.Image) error {
	f.images.Wait()
	if err := f.store.writeImage(img); err != nil {
		return err
	}
	f.storeMu.Lock()
	defer f.storeMu.Unlock()
	f.store.sinceImage = 0
	if err := f.store.roll(img); err != nil {
		return err
	}
	if f.store.behind.Swap(false) {
		f.cfg.Logger.Info("the metadata log is complete again", "metadata_offset", img.AppliedOffset())
	}
	return nil
}

// maybeCatchUp tries to write the current image if a full disk has interrupted the log. Like maybeWriteImage, it writes
// none after a digest mismatch.
func (f *Follower) maybeCatchUp() {
	if !f.store.behind.Load() || f.Alarm() != nil || time.Since(f.caughtUpTried) < catchUpInterval {
		return
	}
	f.caughtUpTried = time.Now()
	if err := f.store.skipIfFull(f.replace(f.Image())); err != nil {
		f.fatal(err)
	}
}

// checkSnapshot checks that img may replace old (I6).
func (f *Follower) checkSnapshot(old, img *fsm.Image) error {
	if pinned := f.cfg.ClusterID; pinned != "" && img.ClusterID() != pinned {
		return &ClusterError{Ours: pinned, Theirs: img.ClusterID()}
	}
	if old == nil {
		return nil
	}
	ours, theirs := old.Lineage().ID, img.Lineage()
	switch {
	case img.ClusterID() != old.ClusterID():
		return &ClusterError{Ours: old.ClusterID(), Theirs: img.ClusterID()}
	case theirs.ID == ours && img.NextOffset() >= old.NextOffset(), theirs.Descends(ours):
		return nil
	case theirs.ID == ours, old.Lineage().Descends(theirs.ID):
		return fmt.Errorf("snapshot has lineage %s and next offset %d, this broker has %s and %d: %w",
			theirs.ID, img.NextOffset(), ours, old.NextOffset(), ErrBehind)
	default:
		return &ForeignLineageError{Ours: ours, Theirs: theirs.ID, Dir: f.cfg.Dir}
	}
}

// maybeWriteImage writes an image in the background once the log has grown by Config.ImageBytes. It writes none after a
// digest mismatch, so that a restart does not load the bad state.
func (f *Follower) maybeWriteImage(img *fsm.Image) {
	if f.store.sinceImage < f.cfg.ImageBytes || f.store.behind.Load() ||
		f.Alarm() != nil || !f.writing.CompareAndSwap(false, true) {
		return
	}
	f.storeMu.Lock()
	f.store.sinceImage = 0
	err := f.store.roll(img)
	f.storeMu.Unlock()
	if err != nil {
		f.writing.Store(false)
		if err := f.store.skipIfFull(err); err != nil {
			f.fatal(err)
		}
		return
	}
	f.images.Go(func() {
		defer f.writing.Store(false)
		if err := f.store.writeImage(img); err != nil {
			f.cfg.Logger.Error("could not write metadata snapshot", "error", err)
		}
	})
}
