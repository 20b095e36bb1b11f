package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// removeReplica closes a replica that is no longer assigned to this broker and moves it to stray/. Kafka deletes it
// after a minute; keeping it allows a mistaken deletion to be undone. past is the metadata that still contains the
// topic.
func (m *Manager) removeReplica(id fsm.PartitionID, past, img *fsm.Image) {
	defer m.removals.begin()()
	if p := m.closeReplica(id); p != nil {
		m.moveToStray(p.dir, id, past, img)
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
	m.releaseDirectory(p.dir)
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
	for _, d := range m.online() {
		m.removeUnassignedIn(d, past, img)
	}
}

// removeUnassignedIn handles the unassigned logs in one directory that are not open.
func (m *Manager) removeUnassignedIn(d *directory, past, img *fsm.Image) {
	ids, err := d.strays.Partitions()
	if err != nil {
		m.logger.Error("cannot list log directory", "error", openFailed(d, err))
		return
	}
	var unassigned []fsm.PartitionID
	for _, id := range ids {
		if !isReplica(img, id, m.cfg.NodeID) {
			unassigned = append(unassigned, id)
		}
	}
	forEachParallel(openersMax, [][]fsm.PartitionID{unassigned}, func(id fsm.PartitionID) { m.recoverLog(d, id) })
	for _, id := range unassigned {
		m.moveToStray(d, id, past, img)
	}
}

// isReplica reports whether img assigns a replica of the partition to broker.
func isReplica(img *fsm.Image, id fsm.PartitionID, broker int32) bool {
	p, ok := img.Partition(id)
	return ok && slices.Contains(p.Replicas, broker)
}

// recoverLog opens and closes a log that was not closed cleanly, so that the stray's end offset can be read without a
// scan. A log that cannot be opened is left unchanged.
func (m *Manager) recoverLog(d *directory, id fsm.PartitionID) {
	if s, err := partlog.Inspect(m.cfg.Log.FS, d.strays.PartitionDir(id)); err == nil && s.Clean {
		return
	}
	log, err := partlog.Open(d.strays.PartitionDir(id), m.logOptions(d, id))
	if err == nil {
		err = log.Close()
	}
	logIfError(m.logger, "cannot recover an unassigned replica; moving it to stray/ unchanged", err)
}

// moveToStray moves a closed log to stray/. If the directory is offline or the metadata failed validation (I22), the
// log stays in place until the next start.
func (m *Manager) moveToStray(d *directory, id fsm.PartitionID, past, img *fsm.Image) {
	if d.err() != nil {
		m.logger.Warn("unassigned replica left in place: its log directory is offline", "topic_id", id.Topic, "partition", id.Partition, "dir", d.Path)
		return
	}
	if !m.cfg.Trusted() {
		m.logger.Warn("unassigned replica left in place: the metadata failed validation", "topic_id", id.Topic, "partition", id.Partition)
		return
	}
	topic := stray.TopicOf(past, id)
	if topic.Name == "" {
		topic = stray.TopicOf(img, id)
	}
	to, err := d.strays.Put(id, stray.Removal{Lineage: img.Lineage().ID, Offset: img.AppliedOffset(), At: time.Now(), Topic: topic})
	if disk.IsFull(err) && img.Confirmed() && m.cfg.StrayFreeBytesMin >= 0 {
		// The next purge would delete the stray anyway.
		m.logger.Warn("deleting an unassigned replica", stray.DeletionFields(d.strays.PartitionDir(id), topic.Name, id, "the disk is too full to move it to stray/")...)
		logIfError(m.logger, "cannot delete an unassigned replica", d.strays.Delete(id))
		return
	}
	if err != nil {
		m.logger.Error("cannot move replica to stray/", "error", err)
		return
	}
	m.noteMoved(d, id, past, img)
	m.purgeSoon()
	m.logger.Info("replica moved to stray/: it is no longer assigned to this broker", "topic", topic.Name, "topic_id", id.Topic, "partition", id.Partition, "path", to, "metadata_offset", img.AppliedOffset())
}

// purgeStrays deletes expired strays, and newer ones if disk space is low. It deletes nothing while the metadata is
// unconfirmed or invalid (I22).
func (m *Manager) purgeStrays(now time.Time) error {
	if !m.images.mayDelete() {
		return nil
	}
	defer m.removals.begin()()
	var err error
	for _, d := range m.online() {
		policy := stray.Policy{Now: now, Age: m.cfg.StrayAge, FreeBytesMin: m.strayFreeBytesMin(d), Free: d.freeBytes, AwaitsCopy: m.awaitsCopy}
		if d.staleAges.Load() {
			policy.Age = 0 // no limit
		}
		err = errors.Join(err, d.strays.Purge(policy))
	}
	return err
}
