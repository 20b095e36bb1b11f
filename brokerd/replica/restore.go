package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

// movedSince finds this broker's partitions that were reassigned after the restored snapshot was taken, and returns
// their last known replicas. The newest records are on those brokers, so the controller must wait for their inventories
// too.
func movedSince(past, img *fsm.Image, broker int32) map[fsm.PartitionID][]int32 {
	if past == nil || past.ClusterID() != img.ClusterID() || !isNewer(past, img.Lineage()) {
		return nil // the previous metadata adds nothing, or lists the brokers of another cluster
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

// isNewer reports whether past may contain changes that the restored snapshot lacks. That is the case if past is a
// later state of the snapshot's lineage, or belongs to another restore of that lineage.
func isNewer(past *fsm.Image, now fsm.Lineage) bool {
	if len(now.Ancestors) == 0 || past.Lineage().ID == now.ID {
		return false
	}
	parent, was := parentOf(now), past.Lineage()
	if was.ID.UUID == parent.UUID {
		return past.NextOffset() > parent.ForkOffset
	}
	replaced := fsm.Lineage{Ancestors: now.Ancestors[slices.Index(now.Ancestors, parent)+1:]}
	return replaced.Descends(was.ID) || len(was.Ancestors) > 0 && parentOf(was).UUID == parent.UUID
}

// parentOf returns the ancestor from whose snapshot l was restored: the first one with the highest fork offset. The
// ancestors after it are the lineages that the restore replaced.
func parentOf(l fsm.Lineage) fsm.Ancestor {
	return slices.MaxFunc(l.Ancestors, func(a, b fsm.Ancestor) int { return cmp.Compare(a.ForkOffset, b.ForkOffset) })
}

// restore holds back what could destroy records until a restore is confirmed (I22). It is owned by the goroutine that
// calls Apply.
type restore struct {
	self          int32
	dirs          *directories
	startFetching func(p *Partition, leader, leaderEpoch int32)
	logger        hclog.Logger

	// unconfirmed is true from a restore until its confirmation has been handled.
	unconfirmed bool
	// paused lists the followers that must not fetch until then; see maybePause.
	paused []*Partition
}

// begin resets r for the lineage of img. Even if img is confirmed, a directory may have missed that: it was offline, or
// the broker crashed or was down.
func (r *restore) begin(img *fsm.Image) {
	r.unconfirmed, r.paused = len(img.Lineage().Ancestors) > 0, nil
}

// watchConfirmation handles `skiff quorum confirm`. It resumes the paused followers and resets the age of all strays,
// so that the operator has the full retention time to notice a topic that the restore dropped (I22).
func (r *restore) watchConfirmation(img *fsm.Image) {
	if !r.unconfirmed || !img.Confirmed() {
		return
	}
	r.unconfirmed = false
	r.resumePaused()
	for _, d := range r.dirs.online() {
		err := d.strays.ResetAges(img.Lineage().ID, time.Now())
		d.staleAges.Store(err != nil)
		logIfError(r.logger,
			"cannot restart the retention time of stray replicas; they do not expire until the broker restarts", err)
	}
}

// maybePause keeps a follower from fetching during an unconfirmed restore, if the leader was elected without it and has
// a shorter log. It reports whether it did. Fetching would truncate records that only this replica has, and the
// operator may still repeat the restore to keep them (I22).
func (r *restore) maybePause(p *Partition, img *fsm.Image) bool {
	e, ok := img.RecoveryElection(p.id)
	if img.Confirmed() || !ok || !slices.Contains(e.Missing, r.self) || !exceeds(p.log, e) {
		return false
	}
	r.paused = append(r.paused, p)
	r.logger.Warn("replica has more records than the elected leader; replication is paused until the restore is confirmed",
		"partition", p.name(), "leader", e.Leader,
		"log_end_offset", p.log.EndOffset(), "leader_log_end_offset", e.LogEndOffset)
	return true
}

// exceeds reports whether log is longer than the elected leader's log was, and has no records from after the election.
func exceeds(log *partlog.Log, e *fsm.RecoveryElection) bool {
	epoch := log.LastRecordEpoch()
	return epoch < e.LeaderEpoch &&
		(epoch > e.LastLeaderEpoch || epoch == e.LastLeaderEpoch && log.EndOffset() > e.LogEndOffset)
}

// resumePaused starts fetching for the followers that maybePause held back.
func (r *restore) resumePaused() {
	for _, p := range r.paused {
		p.mu.Lock()
		f := p.follower
		p.mu.Unlock()
		if f != nil && f.leaderID != noLeader {
			r.startFetching(p, f.leaderID, f.leaderEpoch)
		}
	}
	r.paused = nil
}
