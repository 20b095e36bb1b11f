package replica

import (
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// startLineage takes in that a lineage begins, the first after the start of the process or another one. No role of the last
// lineage outlives it. It returns the metadata that was known before, nil if there was none.
func (m *Manager) startLineage(past, img *fsm.Image) *fsm.Image {
	m.paused = nil
	if past == nil {
		past = m.cfg.Past()
	}
	if past != nil && past.Lineage().ID != img.Lineage().ID {
		m.unconfirmed = true // also if it was confirmed while we did not hear of it
	}
	m.inventory.begin(movedSince(past, img, m.cfg.NodeID))
	for _, p := range m.openPartitions() {
		m.fetchers.release(p.id)
		p.resetEpochs()
		p.configure(topicconfig.Of(img, m.cfg.Static, p.topic))
	}
	return past
}

// movedSince finds what a restore does not know: the partitions of a broker, now or before, that had other replicas when the
// last lineage ended than they have by the snapshot that this one began with. They are told with those replicas.
func movedSince(past, img *fsm.Image, broker int32) map[fsm.PartitionID][]int32 {
	if past == nil || past.ClusterID() != img.ClusterID() || !isNewer(past, img.Lineage()) {
		return nil // in another cluster its brokers will not come
	}
	moved := map[fsm.PartitionID][]int32{}
	for _, either := range []*fsm.Image{past, img} {
		for id := range either.PartitionsOf(broker) {
			was, ok := past.Partition(id)
			now, known := img.Partition(id)
			if ok && known && slices.ContainsFunc(was.Replicas, func(r int32) bool { return !slices.Contains(now.Replicas, r) }) {
				moved[id] = was.Replicas
			}
		}
	}
	return moved
}

// isNewer tells whether past has seen more than the snapshot that a lineage began with: it is of the lineage that the snapshot
// is of and newer, or of another one that began with it, which an adopted broker has left.
func isNewer(past *fsm.Image, now fsm.Lineage) bool {
	if len(now.Ancestors) == 0 || past.Lineage().ID == now.ID {
		return false
	}
	parent, was := now.Ancestors[len(now.Ancestors)-1], past.Lineage()
	if was.ID.UUID == parent.UUID {
		return past.NextOffset() > parent.ForkOffset
	}
	return len(was.Ancestors) > 0 && was.Ancestors[len(was.Ancestors)-1].UUID == parent.UUID
}

// watchConfirmation lets no stray be purged while the metadata is not confirmed (I22). With the confirmation the age of
// all strays begins to count: what a restore took away nobody may have missed until then.
func (m *Manager) watchConfirmation(past, img *fsm.Image) {
	if !img.Confirmed() || past != nil && !past.Confirmed() {
		m.unconfirmed = true
	}
	if past == nil {
		m.purgeSoon() // the disk may have been full when the last process ended
	}
	if !m.unconfirmed || !img.Confirmed() {
		return
	}
	m.unconfirmed = false
	m.resumePaused()
	for _, d := range m.online() {
		m.logIfError("the age of strays does not count anew", d.strays.Recount(time.Now()))
	}
}

// maybePause leaves the log of a follower as it is while the metadata is not confirmed, if its leader was elected without it and has
// less: to follow would cut what only this log has (I22). Whoever turns back and restores anew finds it whole.
func (m *Manager) maybePause(p *Partition, img *fsm.Image) bool {
	e, ok := img.RecoveryElection(p.id)
	if img.Confirmed() || !ok || !slices.Contains(e.Missing, m.cfg.NodeID) || !exceeds(p.log, e) {
		return false
	}
	m.paused = append(m.paused, p)
	m.logger.Warn("a log has more than the leader that was elected without it: it does not follow before the quorum is confirmed",
		"partition", p.name(), "leader", e.Leader, "log_end_offset", p.log.EndOffset(), "leader_had", e.LogEndOffset)
	return true
}

// exceeds tells whether a log has more than the elected one had, and nothing that was written since.
func exceeds(log *partlog.Log, e *fsm.RecoveryElection) bool {
	epoch := log.LastRecordEpoch()
	return epoch < e.LeaderEpoch && (epoch > e.LastLeaderEpoch || epoch == e.LastLeaderEpoch && log.EndOffset() > e.LogEndOffset)
}

// resumePaused has the logs that were spared follow their leaders after all.
func (m *Manager) resumePaused() {
	for _, p := range m.paused {
		p.mu.Lock()
		f := p.follower
		p.mu.Unlock()
		if f != nil && f.leaderID != noLeader {
			m.fetchers.assign(p, f.leaderID, f.leaderEpoch)
		}
	}
	m.paused = nil
}
