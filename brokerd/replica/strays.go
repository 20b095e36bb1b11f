package replica

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// removeReplica closes a replica that is no longer assigned to this broker and moves it to stray/. Kafka deletes it
// after a minute; keeping it allows a mistaken deletion to be undone. past is the metadata that still contains the
// topic.
func (m *Manager) removeReplica(id fsm.PartitionID, past, img *fsm.Image) {
	defer m.strays.removals.begin()()
	if p := m.closeReplica(id); p != nil {
		m.strays.put(p.dir, id, past, img)
	}
}

// closeReplica closes and forgets a replica. It returns nil if the replica was not open.
func (m *Manager) closeReplica(id fsm.PartitionID) *Partition {
	m.fetchers.release(id)
	m.repairs.endCopy(id)
	m.inventory.savedLate(id, false)
	m.misplaced.forget(id)
	p := m.partitions.remove(id)
	if p == nil {
		return nil
	}
	m.dirs.release(p.dir)
	if !p.offline() { // it would wait for a sync that may never return
		p.log.KeepLatestEpoch()
	}
	if err := p.close(); err != nil && !errors.Is(err, partlog.ErrClosed) {
		m.logger.Error("cannot close the log of a removed replica", "error", err)
	}
	return p
}

// removeUnassigned moves all local replicas that img does not assign to this broker to stray/. It runs after startup
// and after a restore, because the first delta does not list removals.
func (m *Manager) removeUnassigned(past, img *fsm.Image) {
	for _, p := range m.partitions.all() {
		if !isReplica(img, p.id, m.cfg.NodeID) {
			m.removeReplica(p.id, past, img)
		}
	}
	for _, d := range m.dirs.online() {
		for _, id := range m.opener.recoverUnassigned(d, img) {
			m.strays.put(d, id, past, img)
		}
	}
}

// recoverUnassigned prepares the logs in d that img does not assign to this broker for stray/, and returns them.
// None of them may be open.
func (o *opener) recoverUnassigned(d *directory, img *fsm.Image) []fsm.PartitionID {
	ids, err := d.strays.Partitions()
	if err != nil {
		o.logger.Error("cannot list log directory", "error", openFailed(d, err))
		return nil
	}
	ids = slices.DeleteFunc(ids, func(id fsm.PartitionID) bool { return isReplica(img, id, o.self) })
	forEachParallel(openersMax, [][]fsm.PartitionID{ids}, func(id fsm.PartitionID) { o.recoverLog(d, id) })
	return ids
}

// isReplica reports whether img assigns a replica of the partition to broker.
func isReplica(img *fsm.Image, id fsm.PartitionID, broker int32) bool {
	p, ok := img.Partition(id)
	return ok && slices.Contains(p.Replicas, broker)
}

// recoverLog opens and closes a log that was not closed cleanly, so that the stray's end offset can be read without a
// scan. A log that cannot be opened is left unchanged.
func (o *opener) recoverLog(d *directory, id fsm.PartitionID) {
	if s, err := partlog.Inspect(o.log.FS, d.strays.PartitionDir(id)); err == nil && s.Clean {
		return
	}
	log, err := partlog.Open(d.strays.PartitionDir(id), o.logOptions(d, id))
	if err == nil {
		err = log.Close()
	}
	logIfError(o.logger, "cannot recover an unassigned replica; moving it to stray/ unchanged", err)
}

// strayKeeper moves logs to stray/ and deletes them there. It also lists the tails that may hold acknowledged records.
// Only upkeep.run deletes and lists.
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

// put moves a closed log to stray/. If the directory is offline or the metadata failed validation (I22), the
// log stays in place until the next start.
func (k *strayKeeper) put(d *directory, id fsm.PartitionID, past, img *fsm.Image) {
	if d.err() != nil {
		k.logger.Warn("unassigned replica left in place: its log directory is offline", "topic_id", id.Topic, "partition", id.Partition, "dir", d.Path)
		return
	}
	if !k.images.trusted() {
		k.logger.Warn("unassigned replica left in place: the metadata failed validation", "topic_id", id.Topic, "partition", id.Partition)
		return
	}
	topic := stray.TopicOf(past, id)
	if topic.Name == "" {
		topic = stray.TopicOf(img, id)
	}
	to, err := d.strays.Put(id, stray.Removal{Lineage: img.Lineage().ID, Offset: img.AppliedOffset(), At: time.Now(), Topic: topic})
	if disk.IsFull(err) && img.Confirmed() && k.freeBytesMin >= 0 {
		// The next purge would delete the stray anyway.
		k.logger.Warn("deleting an unassigned replica", stray.DeletionFields(d.strays.PartitionDir(id), topic.Name, id, "the disk is too full to move it to stray/")...)
		logIfError(k.logger, "cannot delete an unassigned replica", d.strays.Delete(id))
		return
	}
	if err != nil {
		k.logger.Error("cannot move replica to stray/", "error", err)
		return
	}
	k.noteMoved(d, id, past, img)
	k.purgeSoon()
	k.logger.Info("replica moved to stray/: it is no longer assigned to this broker", "topic", topic.Name, "topic_id", id.Topic, "partition", id.Partition, "path", to, "metadata_offset", img.AppliedOffset())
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
