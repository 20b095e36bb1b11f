package replica

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// A replica is damaged only when its own broker has read the damage from its own disk. This file finds damage, and
// repair.go acts on it.

// damaged returns the first damage that was found and is still in the log, or nil.
func (p *Partition) damaged() *partlog.Damage {
	if d := p.damage.Load(); d != nil && d.Offset >= p.log.StartOffset() {
		return d
	}
	return nil
}

// noteDamage makes the replica damaged. It keeps serving its other records, because it may be the only copy.
func (p *Partition) noteDamage(d *partlog.Damage) {
	if p.damaged() == nil {
		p.damage.Store(d)
		p.recheckPosition()
		p.repairs.add(p.id, offsetRange{})
	}
}

// forgetTruncatedDamage ends the damage if a truncation has removed it. roleLock must be held.
func (p *Partition) forgetTruncatedDamage() error {
	if d := p.damaged(); d == nil || d.Offset < p.log.EndOffset() || d.Offset == p.log.StartOffset() && d.Offset > 0 {
		return nil // the last case can be missing first segments
	}
	p.damage.Store(nil)
	return p.log.ForgetDamage()
}

// checkLogStart returns ErrStorage if this leader may have lost its first segments, and another replica may soon take
// over with them. A client that saw the log start offset would skip those records. mu must be held.
func (p *Partition) checkLogStart() error {
	d := p.damaged()
	if d == nil || d.Offset == 0 || d.Offset != p.log.StartOffset() || len(p.leader.replicas) == 1 {
		return nil
	}
	if v := p.view(); v.now.Sub(p.leader.since) >= v.lag {
		return nil
	}
	return fmt.Errorf("%s may have lost the records before offset %d; retry: %w", p.name(), d.Offset, ErrStorage)
}

// readFailed takes the directory offline, unless the cause is a closed log, a corrupt batch or a lack of file
// descriptors. It returns err as an ErrStorage.
func (p *Partition) readFailed(offset int64, err error) error {
	failed := fmt.Errorf("read %s: %w: %w", p.name(), ErrStorage, err)
	switch d := (&partlog.Damage{Offset: offset, Err: err}); {
	case errors.As(err, &d) || errors.Is(err, partlog.ErrCorruptBatch):
		p.noteDamage(d)
	case !errors.Is(err, partlog.ErrClosed) && !disk.IsOutOfFiles(err):
		p.dir.fail(failed)
	}
	return failed
}

const (
	// repeatAge is the time after which a second fetch of a region is a retry. Consumers at the end of a log fetch the
	// same region within milliseconds.
	repeatAge = time.Second
	// watchAge is how long a partition waits for the retry of one region.
	watchAge = 5 * time.Second
)

// sentRegion is the fetch offset of a region, and when it was sent.
type sentRegion struct {
	offset int64
	at     time.Time
}

// watchRegion has a region verified if it is fetched again. The broker does not read what it passes to sendfile, and a
// consumer can report a wrong checksum only by retrying.
// The lowest offset is watched, because a stuck consumer falls behind.
func (p *Partition) watchRegion(offset, next int64) {
	switch last := p.watched.Load(); {
	case last != nil && offset == last.offset && time.Since(last.at) >= repeatAge:
		p.watched.Store(nil)
		p.repairs.add(p.id, offsetRange{offset, next})
	case last == nil || offset < last.offset || time.Since(last.at) >= watchAge:
		p.watched.Store(&sentRegion{offset, time.Now()})
	}
}

// unsavedTailError keeps a log closed and unchanged while the valid batches behind its damage do not fit into stray/.
// They may be the last good copy. The replica is reported as lost, so that another one leads, and Reopen tries again.
type unsavedTailError struct {
	tail      stray.Tail
	cause     error
	notBefore time.Time
}

// Error implements error.
func (e *unsavedTailError) Error() string {
	return fmt.Sprintf("damaged at offset %d; the log stays closed until there is room to save its valid batches up to offset %d: %v",
		e.tail.First, e.tail.Last, e.cause)
}

// Unwrap returns ErrNoSpace.
func (*unsavedTailError) Unwrap() error { return ErrNoSpace }

// checkUnsavedTail repeats a replica's unsavedTailError while it applies, because each recovery would read the log
// again.
func (o *opener) checkUnsavedTail(d *directory, id fsm.PartitionID) error {
	_, err := o.partitions.get(id)
	e, ok := errors.AsType[*unsavedTailError](err)
	if ok && (time.Now().Before(e.notBefore) || d.checkFits(e.tail.Bytes) != nil) {
		return e
	}
	return nil
}

// recoveryOptions returns the options for opening an assigned log.
func (o *opener) recoveryOptions(d *directory, id fsm.PartitionID, topic string) partlog.Options {
	opts, img := o.logOptions(d, id), o.images.latest.Load()
	part, ok := img.Partition(id)
	if ok && o.continuesPast && img.Confirmed() && !part.AwaitingInventory {
		opts.EpochLimit = part.LeaderEpoch + 1
	}
	opts.SaveTail = func(intact partlog.IntactTail) (err error) {
		t := stray.Tail{ID: id, Topic: topic, First: intact.First, Last: intact.Last, LeaderEpoch: stray.CutByRecovery, Since: time.Now()}
		t.Bytes, t.GivenUp = intact.Bytes, len(part.Replicas) == 1 && t.Last >= t.First
		if err := d.checkFits(intact.Bytes); err != nil {
			return &unsavedTailError{tail: t, cause: err}
		}
		t.Path, err = stray.SaveTail(d.host.tails.fs, d.host.tails.dir, t, t.LeaderEpoch, intact.Write)
		if disk.IsFull(err) { // the free space does not show a quota
			return &unsavedTailError{tail: t, cause: err, notBefore: time.Now().Add(repairPause)}
		} else if err == nil {
			o.logger.Warn("saved the valid batches behind the damage", "topic", topic, "partition", id.Partition,
				"first_offset", t.First, "last_offset", t.Last, "path", t.Path)
			o.purgeSoon() // refreshes GivenUp
		}
		return err
	}
	return opts
}

// markLoss sets the marks of a log that was just opened.
func (o *opener) markLoss(id fsm.PartitionID, log *partlog.Log) error {
	part, _ := o.images.latest.Load().Partition(id)
	short := o.checkpointed[id] > log.EndOffset() // committed records are missing
	// The torn write of an only replica has no other log to rank below.
	torn := log.Recovered().CutAt != partlog.NoOffset && log.Recovered().LostTo == partlog.NoOffset
	// A replica that is still electable has not lost power, so a torn write is an unlikely cause.
	cut := log.Recovered().CutBefore ||
		electable(&part, o.self) && (short || log.Cut() && (len(part.Replicas) > 1 || !torn))
	if err := log.SetCut(cut); err != nil || !short && !cut {
		return err
	}
	return log.SetComplete(false)
}

// electable reports whether the controller may elect a broker's replica without comparing the logs.
func electable(p *fsm.Partition, broker int32) bool {
	return slices.Contains(p.ISR, broker) || slices.Contains(p.ELR, broker)
}

// cutPending reports whether the controller may still take a cut log for a whole one.
func (p *Partition) cutPending() bool { return p.log.Cut() && !p.cutRecorded.Load() }

// checkCut has a cut log reported while it is electable.
// The mark stays for the inventory until the partition has a leader.
func (r *repairs) checkCut(p *Partition, part *fsm.Partition) {
	if p.cutPending() && electable(part, r.controller.self) {
		r.add(p.id, offsetRange{})
		return
	}
	p.cutRecorded.Store(true)
	if err := p.log.SetCut(p.log.Cut() && part.Leader == noLeader); err != nil {
		p.dir.fail(err)
	}
}

// CutsRecorded reports whether the controller has recorded all logs that recovery has cut. Until then the broker must
// stay fenced, or such a log could be elected (I24).
func (m *Manager) CutsRecorded() bool {
	return !slices.ContainsFunc(m.partitions.all(), func(p *Partition) bool { return p.cutPending() && !p.offline() })
}
