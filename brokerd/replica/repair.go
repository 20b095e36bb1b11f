package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// A damaged replica is repaired in these steps (docs/internals/design/replication.md#repair). After a crash, the files
// and the metadata lead to the same step.
//
//  1. repairs.run saves the damage in the log's directory, and reports it to the controller.
//  2. The controller moves the leadership. If fsm.Partition.MayRepair allows it, it also removes the replica from the ISR,
//     in a new leader epoch.
//  3. maybeReplace moves the log to stray/ before the first fetch of that epoch, and an empty log copies the leader's.
//  4. The stray can be purged only when the new log is in the ISR and on disk (awaitsCopy).

const (
	// repairInterval is the time between two rounds of repairs.run while it has work.
	repairInterval = 500 * time.Millisecond
	// repairPause follows a log that could not be moved, because each attempt costs a leader epoch.
	repairPause = time.Minute
)

// offsetRange is the offsets from from up to to.
type offsetRange struct{ from, to int64 }

// repairs verifies suspect offsets, reports damaged replicas, and tracks their new copies.
type repairs struct {
	controller controllerLink
	images     *images
	partitions *partitionSet
	// purgeSoon has the old log of a repaired replica deleted.
	purgeSoon func()
	logger    hclog.Logger

	wake      chan struct{}
	unchecked chan uncheckedRegion

	mu sync.Mutex
	// mu guards the following. due holds the replicas for the next round, each with the offsets to verify.
	due map[fsm.PartitionID]offsetRange
	// copying holds the size of the old log of each replica that is being copied.
	copying   map[fsm.PartitionID]int64
	notBefore time.Time
}

// add puts a replica into the next round. It does not block. r is nil under a PartitionDriver.
func (r *repairs) add(id fsm.PartitionID, suspect offsetRange) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.due[id] == (offsetRange{}) || suspect.to == suspect.from+1 { // a scan reports only once, and a consumer retries
		r.due[id] = suspect
	}
	signal(r.wake)
}

// suspect is partlog.Options.Suspect.
func (r *repairs) suspect(topic [16]byte, partition int32, offset int64) {
	r.add(fsm.PartitionID{Topic: topic, Partition: partition}, offsetRange{offset, offset + 1})
}

// run verifies suspect offsets, and reports the cut and the damaged replicas until the metadata shows the result.
func (r *repairs) run(ctx context.Context) {
	for ; ; sleep.For(ctx, repairInterval) {
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		}
		r.verifyUnchecked()
		r.mu.Lock()
		due := r.due
		r.due = map[fsm.PartitionID]offsetRange{}
		r.mu.Unlock()
		var reports []*controllerv1.DamagedReplica
		for id, suspect := range due {
			if ctx.Err() != nil {
				return
			} else if report := r.examine(id, suspect); report != nil {
				reports = append(reports, report)
			}
		}
		for part := range slices.Chunk(reports, proposalsPerRequestMax) {
			attempt, cancel := context.WithTimeout(ctx, alterTimeout)
			_, err := r.controller.alter(attempt, &controllerv1.AlterPartitionsRequest{
				BrokerId: r.controller.self, BrokerEpoch: r.controller.brokerEpoch(), Damaged: part,
			})
			if cancel(); err != nil && ctx.Err() == nil {
				r.logger.Warn("cannot report damaged replicas; retrying", "replicas", len(part), "error", err)
			}
		}
	}
}

// examine is one round for one replica. It returns a report if the controller can act on it.
func (r *repairs) examine(id fsm.PartitionID, suspect offsetRange) *controllerv1.DamagedReplica {
	img := r.images.latest.Load()
	part, _ := img.Partition(id)
	p, err := r.partitions.get(id)
	if errors.Is(err, ErrUnknownPartition) && slices.Contains(part.Replicas, r.controller.self) {
		r.add(id, suspect) // it is being opened
	}
	if err != nil || p.offline() {
		return nil
	}
	r.verify(p, suspect)
	report := &controllerv1.DamagedReplica{
		TopicId: id.Topic.Bytes(), PartitionId: id.Partition, PartitionEpoch: part.PartitionEpoch,
		Cut: p.cutPending() && electable(&part, r.controller.self),
	}
	d := p.damaged()
	if d != nil || report.GetCut() {
		r.add(id, offsetRange{})
	}
	if d != nil {
		p.saveDamage(d)
		report.Successors = p.successors()
		report.Repair = r.allowed(img, p.topic, &part) && r.hasRoom(p.dir, id, p.log.SizeBytes())
	}
	if report.GetCut() || len(report.GetSuccessors()) > 0 || report.GetRepair() && part.Leader != r.controller.self {
		return report
	}
	return nil
}

func (r *repairs) verify(p *Partition, suspect offsetRange) {
	if err := p.log.Verify(suspect.from, suspect.to); err != nil {
		r.logger.Debug("verification failed", "error", p.readFailed(suspect.from, err))
	}
}

// saveDamage logs and stores new damage. roleLock keeps it from marking the log that replaces this one.
func (p *Partition) saveDamage(d *partlog.Damage) {
	<-p.roleLock
	defer func() { p.roleLock <- struct{}{} }()
	failed := p.failure.Load()
	if d == p.savedDamage || d != p.damaged() || failed != nil && errors.Is(*failed, ErrUnknownPartition) {
		return
	}
	p.savedDamage = d
	p.dir.logger.Error("replica is damaged; check the disk",
		"partition", p.name(), "offset", d.Offset, "path", p.log.Dir(), "error", d.Err)
	if err := d.Save(p.dir.fs, p.log.Dir()); err != nil {
		p.dir.logger.Warn("cannot store the damage; after a restart, a read must find it again",
			"partition", p.name(), "error", err)
	}
}

// successors returns the in-sync followers that report no damage, if this replica leads. So the leadership does not
// move between damaged replicas.
func (p *Partition) successors() []int32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leader == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.leader.isr.committed), func(id int32) bool {
		f := p.leader.followers[id]
		return f == nil || f.end < 0 || f.condition >= conditionDamaged
	})
}

// allowed reports whether the metadata allows the repair of this broker's replica (I22).
func (r *repairs) allowed(img *fsm.Image, topic string, part *fsm.Partition) bool {
	return img.Confirmed() && r.images.trusted() &&
		part.MayRepair(r.controller.self, int(r.images.settingsOf(img, topic).MinInSyncReplicas))
}

// hasRoom reports whether a second copy of a log fits into d, beside the copies that are under way. A repair that
// filled the disk could never end, and would stop the other replicas there.
func (r *repairs) hasRoom(d *directory, id fsm.PartitionID, bytes int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for other, size := range r.copying {
		if other != id {
			bytes += size
		}
	}
	return !time.Now().Before(r.notBefore) && !d.space.full.Load() && d.space.free.Load() >= bytes+2*d.space.reserve()
}

// pause makes hasRoom refuse all copies for repairPause.
func (r *repairs) pause() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notBefore = time.Now().Add(repairPause)
}

// beginCopy reserves the room for a replica's new log.
func (r *repairs) beginCopy(id fsm.PartitionID, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.copying[id] = bytes
}

// endCopy reports whether a replica was being copied, and frees its room.
func (r *repairs) endCopy(id fsm.PartitionID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, was := r.copying[id]
	delete(r.copying, id)
	return was
}

// openFollower is getOrOpen for a follower. It replaces a damaged log if that is safe.
//
// The metadata may be old. But a replica joins the ISR only through a fetch of this process in the current leader
// epoch. So a replica that is not electable before its first such fetch is not electable in any newer metadata either.
func (m *Manager) openFollower(c fsm.LocalPartition, img *fsm.Image) (*Partition, error) {
	p, err := m.opener.getOrOpen(c)
	var d *partlog.Damage
	switch {
	case errors.Is(err, partlog.ErrCorruptBatch):
		d = &partlog.Damage{Err: err}
	case err == nil && p.damaged() != nil && !p.offline() && p.isBefore(c.New.LeaderEpoch):
		d = p.damaged()
	}
	if d == nil || electable(c.New, m.cfg.NodeID) || !m.repairs.allowed(img, c.Name, c.New) {
		return p, err
	}
	if err := m.maybeReplace(c, img, d); err != nil {
		m.logger.Error("cannot replace a damaged log", "error", fmt.Errorf("%s-%d: %w", c.Name, c.Partition, err))
		m.repairs.pause()
	}
	p, err = m.opener.getOrOpen(c)
	if errors.Is(err, partlog.ErrCorruptBatch) {
		m.opener.retryLater(fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}) // until the disk has room
	}
	return p, err
}

// isBefore reports whether the replica has had no role in leaderEpoch.
func (p *Partition) isBefore(leaderEpoch int32) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leaderEpoch < leaderEpoch
}

// maybeReplace closes a damaged log and moves it to stray/, if the disk has room for the new copy.
func (m *Manager) maybeReplace(c fsm.LocalPartition, img *fsm.Image, damage *partlog.Damage) error {
	n := m.opener.placementOf(c)
	d, err := m.dirs.findLog(n)
	if d == nil {
		return err
	}
	old, err := partlog.Inspect(d.fs, d.strays.PartitionDir(n.id))
	if err != nil || !m.repairs.hasRoom(d, n.id, old.SizeBytes) {
		return err
	}
	m.closeReplica(n.id)
	if err := damage.Save(d.fs, d.strays.PartitionDir(n.id)); err != nil { // the file protects the stray
		return err
	}
	to, err := d.strays.Put(n.id, stray.Removal{Lineage: img.Lineage().ID, Offset: img.AppliedOffset(), At: time.Now(), Topic: stray.TopicOf(img, n.id)})
	if err != nil {
		return err
	}
	delete(m.opener.checkpointed, n.id)
	m.repairs.beginCopy(n.id, old.SizeBytes)
	m.counters.repairs.Add(1)
	m.logger.Warn("damaged log moved to stray/; copying it from the leader",
		"topic", c.Name, "partition", c.Partition, "path", to, "error", damage)
	return nil
}

// track follows the repair of a replica through a change of its metadata.
func (r *repairs) track(p *Partition, part *fsm.Partition) {
	r.checkCut(p, part)
	if slices.Contains(part.ISR, r.controller.self) && r.endCopy(p.id) {
		r.logger.Info("damaged replica is repaired", "partition", p.name())
		r.purgeSoon()
	}
}
