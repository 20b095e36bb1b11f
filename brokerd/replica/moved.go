package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
)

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
	return ok && img.Lineage().ID == s.lineage && p.Leader != noLeader && !p.UnderReplicated() && p.UncleanEpoch <= s.leaderEpoch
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
