package replica

import (
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// strayKeeper moves logs to stray/ and deletes them there. It also lists the tails that may hold acknowledged records.
// Only upkeep.run purges and lists.
type strayKeeper struct {
	self int32
	// age, freeBytesMin and inventoryChanged are Config.StrayAge, Config.StrayFreeBytesMin and Config.InventoryChanged.
	age              time.Duration
	freeBytesMin     int64
	inventoryChanged func()
	images           *images
	partitions       *partitionSet
	dirs             *directories
	logger           hclog.Logger

	// wake has one slot; see purgeSoon.
	wake     chan struct{}
	removals removals
	// givenUp is the result of Manager.GivenUp.
	givenUp atomic.Pointer[[]stray.Tail]

	// mu guards losses, which waits for recordLosses. A partition adds at most one while its log is open.
	mu     sync.Mutex
	losses []loss
}

// removals counts the moves to stray/ and the purges.
// During one, a log is neither a replica, nor a stray, nor free space.
type removals struct{ begun, ended atomic.Int64 }

// begin counts a removal, and returns the function that ends it.
func (r *removals) begin() (end func()) {
	r.begun.Add(1)
	return func() { r.ended.Add(1) }
}

// put moves a closed log to stray/. If the directory is offline or the metadata failed validation (I22), the
// log stays in place until the next start.
func (k *strayKeeper) put(d *directory, id fsm.PartitionID, past, img *fsm.Image) {
	if d.err() != nil {
		k.logger.Warn("unassigned replica left in place: its log directory is offline",
			"topic_id", id.Topic, "partition", id.Partition, "dir", d.Path)
		return
	}
	if !k.images.trusted() {
		k.logger.Warn("unassigned replica left in place: the metadata failed validation",
			"topic_id", id.Topic, "partition", id.Partition)
		return
	}
	topic := stray.TopicOf(past, id)
	if topic.Name == "" {
		topic = stray.TopicOf(img, id)
	}
	to, err := d.strays.Put(id,
		stray.Removal{Lineage: img.Lineage().ID, Offset: img.AppliedOffset(), At: time.Now(), Topic: topic})
	if disk.IsFull(err) && img.Confirmed() && k.freeBytesMin >= 0 {
		// The next purge would delete the stray anyway.
		k.logger.Warn("deleting an unassigned replica",
			stray.DeletionFields(d.strays.PartitionDir(id), topic.Name, id, "the disk is too full to move it to stray/")...)
		logIfError(k.logger, "cannot delete an unassigned replica", d.strays.Delete(id))
		return
	}
	if err != nil {
		k.logger.Error("cannot move replica to stray/", "error", err)
		return
	}
	k.noteMoved(d, id, past, img)
	k.purgeSoon()
	k.logger.Info("replica moved to stray/: it is no longer assigned to this broker", "topic", topic.Name,
		"topic_id", id.Topic, "partition", id.Partition, "path", to, "metadata_offset", img.AppliedOffset())
}

// purgeSoon makes upkeep.run check the strays now. It does not block.
func (k *strayKeeper) purgeSoon() { signal(k.wake) }

// purge deletes strays, and requests a new inventory report if any were deleted.
func (k *strayKeeper) purge() {
	k.recordLosses()
	defer k.listGivenUp()
	before := k.dirs.changes()
	logIfError(k.logger, "cannot delete stray replicas", k.purgeAt(time.Now()))
	if k.dirs.changes() != before {
		k.inventoryChanged()
	}
}

// purgeAt deletes expired strays, and newer ones if disk space is low. It deletes nothing while the metadata is
// unconfirmed or invalid (I22).
func (k *strayKeeper) purgeAt(now time.Time) error {
	if !k.images.mayDelete() {
		return nil
	}
	defer k.removals.begin()()
	var err error
	for _, d := range k.dirs.online() {
		policy := stray.Policy{Now: now, Age: k.age, FreeBytesMin: k.freeBytesMinIn(d), Free: d.freeBytes, AwaitsCopy: k.awaitsCopy}
		if d.staleAges.Load() {
			policy.Age = 0 // no limit
		}
		err = errors.Join(err, d.strays.Purge(policy))
	}
	return err
}

// lowOnSpace reports whether d has less than log.stray.free.bytes.min free. Producers can fill that space long before
// strayInterval has passed. If the measurement fails, the next regular purge reports the error.
func (k *strayKeeper) lowOnSpace(d *directory) bool {
	free, err := d.freeBytes()
	return err == nil && free < k.freeBytesMinIn(d)
}

// freeBytesMinIn returns the free space below which strays are deleted early. Unless that is turned off, they are
// deleted before producers are refused.
func (k *strayKeeper) freeBytesMinIn(d *directory) int64 {
	if k.freeBytesMin < 0 {
		return k.freeBytesMin
	}
	return max(k.freeBytesMin, d.space.resumeAt())
}

// awaitsCopy is stray.Policy.AwaitsCopy. It uses the newest image, because an older one can show the old log in the
// ISR.
func (k *strayKeeper) awaitsCopy(id fsm.PartitionID) (bool, error) {
	part, _ := k.images.latest.Load().Partition(id)
	p, err := k.partitions.get(id)
	if err != nil || p.offline() || p.damaged() != nil || part.Recovering || !slices.Contains(part.ISR, k.self) {
		return slices.Contains(part.Replicas, k.self), nil
	}
	return false, p.log.Flush()
}

const (
	// movedFreeShare defines a disk that needs relief: less than 1/5 of it is free. The planner moves replicas off such a
	// disk, and deleting their strays a day later would not help.
	movedFreeShare = 5
	// movedAgeMin gives the new replicas time to reach their disks. It is Kafka's file.delete.delay.ms.
	movedAgeMin = time.Minute
)

// movedStray is the stray of a replica that was in sync until a reassignment removed it. Only such a stray is known to
// be a spare copy. One of a deleted topic, or one that a restore left behind, may be the last copy of its records.
//
// The broker keeps this in memory. After a restart the ordinary rules apply to the stray.
type movedStray struct {
	lineage fsm.LineageID
	// leaderEpoch is the last epoch in which this broker saw the replica in the ISR.
	leaderEpoch int32
	at          time.Time
}

// noteMoved records a new stray if its partition has moved.
func (k *strayKeeper) noteMoved(d *directory, id fsm.PartitionID, past, img *fsm.Image) {
	if past == nil || past.Lineage().ID != img.Lineage().ID {
		return
	}
	was, _ := past.Partition(id)
	if _, exists := img.Partition(id); exists && slices.Contains(was.ISR, k.self) {
		name := stray.Name{ID: id, Lineage: img.Lineage().ID.Number, Offset: img.AppliedOffset()}
		d.moved.Store(name, movedStray{lineage: img.Lineage().ID, leaderEpoch: was.LeaderEpoch, at: time.Now()})
	}
}

// isSpare reports whether all replicas of the partition are in sync, and have every committed record of the stray.
func (s movedStray) isSpare(img *fsm.Image, id fsm.PartitionID) bool {
	p, ok := img.Partition(id)
	return ok && img.Lineage().ID == s.lineage && p.Leader != noLeader &&
		!p.UnderReplicated() && p.UncleanEpoch <= s.leaderEpoch
}

// purgeMoved deletes the spare strays of a directory that needs relief, and reports whether there were any.
func (k *strayKeeper) purgeMoved(d *directory, now time.Time) (deleted bool, err error) {
	needsRelief := k.freeBytesMin >= 0 && d.space.free.Load() < d.space.total.Load()/movedFreeShare
	for key, value := range d.moved.Range {
		name, s := key.(stray.Name), value.(movedStray)
		switch age := now.Sub(s.at); {
		case age > k.age:
			d.moved.Delete(name)
		case needsRelief && age >= movedAgeMin && k.images.mayDelete() && s.isSpare(k.images.latest.Load(), name.ID):
			d.moved.Delete(name)
			end := k.removals.begin()
			failed := d.strays.Discard(name, "the partition has moved, and the disk is 80 % full")
			end()
			if err = errors.Join(err, failed); failed == nil {
				deleted = true
			}
		}
	}
	return deleted, err
}

// relieveDisks runs purgeMoved for every online directory.
func (k *strayKeeper) relieveDisks(now time.Time) {
	for _, d := range k.dirs.online() {
		deleted, err := k.purgeMoved(d, now)
		if logIfError(k.logger, "cannot delete the stray of a moved replica", err); deleted {
			k.inventoryChanged()
		}
	}
}

// loss is a range of committed records that a leader has lost, and the place to record that.
type loss struct {
	stray.Tail
	store tailStore
}

// passedOver reports whether c is an unclean election that did not compare the logs of all last in-sync replicas. That
// is an election by an operator, by unclean.leader.election.enable or by unclean.recovery.timeout.ms. The elections
// after a restore have their own report.
func passedOver(c fsm.LocalPartition, img *fsm.Image) bool {
	old := c.Old
	// NewLeaderEpoch does not prove an election: it is also set for a log that is opened again.
	if old == nil || old.LeaderEpoch == c.New.LeaderEpoch {
		return false
	}
	// After a snapshot, one change can hold the unclean election and later ones.
	if old.AwaitingInventory || c.New.UncleanEpoch <= old.LeaderEpoch {
		return false
	}
	isDown := func(id int32) bool {
		b, ok := img.Broker(id)
		return !ok || b.Fenced || !b.Online(old.DirectoryOf(id))
	}
	return len(old.ISR)+len(old.ELR) > 0 || len(old.LastKnownELR) == 0 || slices.ContainsFunc(old.LastKnownELR, isDown)
}

// noteLoss reports a new leader that lacks committed records or may do so. No follower may ever have a tail to cut off,
// so the loss would leave no trace.
//
// The range is known if the log ends below its checkpointed high watermark, for example after a power failure of all
// replicas. If the election has only passed over a replica, or the winner has lost its journal, the range has no end.
func (k *strayKeeper) noteLoss(p *Partition, c fsm.LocalPartition, img *fsm.Image) {
	p.mu.Lock()
	mayLack := passedOver(c, img) || p.missedJournal && c.New.Recovering
	p.missedJournal = false
	if p.leader == nil || p.lostTo <= p.leader.epochStart && !mayLack {
		p.mu.Unlock()
		return
	}
	t := stray.Tail{ID: p.id, Topic: p.topic, First: p.leader.epochStart, LeaderEpoch: p.leaderEpoch, GivenUp: true, Since: time.Now()}
	t.Last, p.lostTo = max(p.lostTo, t.First)-1, 0
	p.mu.Unlock()
	if fields := []any{"partition", p.name(), "leader_epoch", t.LeaderEpoch, "first_offset", t.First}; t.Last < t.First {
		k.logger.Warn("leading after an unclean election; acknowledged records may be lost", fields...)
	} else {
		k.logger.Warn("leading without committed records that this broker has lost", append(fields, "last_offset", t.Last)...)
	}
	k.mu.Lock()
	k.losses = append(k.losses, loss{t, p.tails})
	k.mu.Unlock()
	k.purgeSoon()
}

// recordLosses writes a tail without records for each loss, so that it is reported like a tail that was cut off. The
// upkeep goroutine does that, so that the syncs do not delay role changes.
func (k *strayKeeper) recordLosses() {
	k.mu.Lock()
	losses := k.losses
	k.losses = nil
	k.mu.Unlock()
	for _, l := range losses {
		_, err := stray.SaveTail(l.store.fs, l.store.dir, l.Tail, l.LeaderEpoch, func(io.Writer) error { return nil })
		logIfError(k.logger, "cannot record the loss of records", err)
	}
}

// listGivenUp refreshes the result of GivenUp.
func (k *strayKeeper) listGivenUp() {
	var all []stray.Tail
	for _, d := range k.dirs.online() {
		tails, err := d.strays.GivenUp()
		if err != nil {
			k.logger.Error("cannot list the records that were given up", "error", err)
			return
		}
		all = append(all, tails...)
	}
	k.givenUp.Store(&all)
}

// GivenUp returns the tails in stray/ that may hold acknowledged records. It does no I/O, and the result is read-only.
// A tail that an operator has purged disappears at the next checkpoint of the high watermarks.
func (m *Manager) GivenUp() []stray.Tail { return m.strays.givenUpTails() }

func (k *strayKeeper) givenUpTails() []stray.Tail {
	if tails := k.givenUp.Load(); tails != nil {
		return *tails
	}
	return nil
}
