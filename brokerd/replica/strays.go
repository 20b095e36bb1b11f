package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
)

// removeReplica closes a replica that is no longer assigned to this broker and moves it to stray/. Kafka deletes it
// after a minute; keeping it allows a mistaken deletion to be undone. past is the metadata that still contains the
// topic.
func (m *Manager) removeReplica(id fsm.PartitionID, past, img *fsm.Image) {
	m.fetchers.release(id)
	m.inventory.savedLate(id, false)
	m.misplaced.forget(id)
	m.mu.Lock()
	p := m.partitions[id]
	if p != nil {
		p.dir.replicas--
	}
	delete(m.partitions, id)
	delete(m.unopened, id)
	m.mu.Unlock()
	if p == nil {
		return
	}
	if err := p.close(); err != nil && !errors.Is(err, partlog.ErrClosed) {
		m.logError("a log that is no longer ours did not close", err)
	}
	m.moveToStray(p.dir, id, past, img)
}

// removeUnassigned moves all local replicas that img does not assign to this broker to stray/. It runs after startup
// and after a restore, because the first delta does not list removals.
func (m *Manager) removeUnassigned(past, img *fsm.Image) {
	for _, p := range m.openPartitions() {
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
		m.logError("a log directory cannot be listed", openFailed(d, err))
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
	log, err := partlog.Open(d.strays.PartitionDir(id), m.logOptions(id))
	if err == nil {
		err = log.Close()
	}
	m.logIfError("a replica that is not ours any more cannot be opened; it is put away as it is", err)
}

// moveToStray moves a closed log to stray/. If the directory is offline or the metadata failed validation (I22), the
// log stays in place until the next start.
func (m *Manager) moveToStray(d *directory, id fsm.PartitionID, past, img *fsm.Image) {
	if d.err() != nil {
		m.logger.Warn("a replica is no longer ours, but its directory is offline: it stays there", "topic_id", id.Topic, "partition", id.Partition, "directory", d.Path)
		return
	}
	if !m.cfg.Trusted() {
		m.logger.Warn("a replica is no longer ours, but the metadata failed its checks: it stays (I22)", "topic_id", id.Topic, "partition", id.Partition)
		return
	}
	topic := stray.TopicOf(past, id)
	if topic.Name == "" {
		topic = stray.TopicOf(img, id)
	}
	to, err := d.strays.Put(id, stray.Taken{Lineage: img.Lineage().ID, Offset: img.AppliedOffset(), At: time.Now(), Topic: topic})
	if err != nil {
		m.logError("a replica could not be put away", err)
		return
	}
	m.purgeSoon()
	m.logger.Info("a replica is no longer ours and was put away", "topic", topic.Name, "topic_id", id.Topic, "partition", id.Partition, "to", to, "metadata_offset", img.AppliedOffset())
}

// purgeStrays deletes expired strays, and newer ones if disk space is low. It deletes nothing while the metadata is
// unconfirmed or invalid (I22).
func (m *Manager) purgeStrays(now time.Time) error {
	if img := m.image.Load(); img == nil || !img.Confirmed() || !m.cfg.Trusted() {
		return nil
	}
	var err error
	for _, d := range m.online() {
		err = errors.Join(err, d.strays.Purge(stray.Policy{Now: now, Age: m.cfg.StrayAge, FreeBytesMin: m.cfg.StrayFreeBytesMin}))
	}
	return err
}
