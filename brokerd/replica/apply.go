package replica

import (
	"errors"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

// Apply updates the local replicas to match a metadata delta. Like Kafka's ReplicaManager.applyDelta, it handles
// removed replicas first, then leaders, then followers.
//
// All calls must come from one goroutine, and only with metadata that the quorum has confirmed since this process
// started (I22). The first delta of each lineage contains the whole image.
//
// The image is published twice. images.latest comes first, because new roles need the current brokers. images.applied
// comes last, so a reader of it can rely on all roles and configs being in place. Inventories and isrProposal.aheadOf
// need that.
func (m *Manager) Apply(d *fsm.Delta, img *fsm.Image) {
	past := m.images.latest.Swap(img)
	local := d.Local(m.cfg.NodeID)
	begins := past == nil || past.Lineage().ID != img.Lineage().ID
	m.opener.firstDelta = begins
	if begins || len(d.Configs) > 0 {
		m.throttles.configure(img)
	}
	if begins {
		starting := past == nil
		past = m.startLineage(past, img)
		m.opener.openAll(local.Led, local.Followed)
		if starting {
			m.upkeep.retainAtStart(img)
		}
	}
	m.inventory.note(local)
	// A removal mostly waits for syncs, and the file system combines concurrent ones.
	forEachParallel(closersMax, [][]fsm.LocalPartition{local.Deleted}, func(c fsm.LocalPartition) {
		m.removeReplica(fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}, past, img)
	})
	m.leadAll(local.Led, img)
	for _, c := range local.Followed {
		m.follow(c, img)
	}
	if n := newEpochs(local.Followed); n > 0 {
		m.logger.Info("became follower", "partitions", n, "metadata_offset", img.AppliedOffset())
	}
	if begins {
		m.removeUnassigned(past, img)
		m.opener.forgetCheckpointed()
	}
	m.misplaced.notify()
	m.restore.watchConfirmation(img)
	m.fetchers.notify()
	m.applyConfigs(d, img)
	m.applyBrokers(d)
	m.images.applied.Store(img)
	if begins {
		m.strays.purgeSoon() // the disk may be full
	}
	m.inventory.noteLeaderless(local.Followed)
	m.inventory.notify(d)
}

// startLineage prepares for the first delta after startup or after a restore. It stops all roles and keeps all logs. It
// returns the previous metadata, or nil.
func (m *Manager) startLineage(past, img *fsm.Image) *fsm.Image {
	if past == nil {
		past = m.cfg.Past()
	}
	m.opener.continuesPast = past != nil && past.Lineage().ID == img.Lineage().ID &&
		past.NextOffset() <= img.NextOffset()
	m.restore.begin(img)
	m.inventory.begin(movedSince(past, img, m.cfg.NodeID))
	for _, p := range m.partitions.all() {
		m.fetchers.release(p.id)
		p.resetEpochs()
		p.configure(m.images.settingsOf(img, p.topic))
	}
	return past
}

// newEpochs counts the partitions that have a new leader epoch.
func newEpochs(list []fsm.LocalPartition) int {
	n := 0
	for _, c := range list {
		if c.NewLeaderEpoch {
			n++
		}
	}
	return n
}

// registration combines a partition's metadata with its topic's configs.
func (m *Manager) registration(c fsm.LocalPartition, img *fsm.Image) registration {
	return registration{Partition: *c.New, settings: m.images.settingsOf(img, c.Name), self: m.cfg.NodeID}
}

// partitionLinesMax is the number of partitions of one delta or request that get a log line each. Thousands of lines
// would slow down a failover, and bury its cause.
const partitionLinesMax = 100

func (m *Manager) leadAll(list []fsm.LocalPartition, img *fsm.Image) {
	level, n := hclog.Info, newEpochs(list)
	if n > partitionLinesMax {
		level = hclog.Debug
		defer m.logger.Info("became leader", "partitions", n, "metadata_offset", img.AppliedOffset())
	}
	for _, c := range list {
		m.lead(c, img, level)
	}
}

// lead opens the replica if necessary and makes it the leader. A failure affects only this partition.
func (m *Manager) lead(c fsm.LocalPartition, img *fsm.Image, level hclog.Level) {
	p, err := m.opener.getOrOpen(c)
	if err != nil {
		m.opener.recordFailure(c, err)
		m.logger.Error("cannot open leader replica", "error", err)
		return
	}
	m.misplaced.check(p, c.New.DirectoryOf(m.cfg.NodeID))
	if c.NewLeaderEpoch {
		m.fetchers.release(p.id)
	}
	if m.repairs.track(p, c.New); p.cutPending() {
		return // it was opened after the broker was unfenced; the report ends this leader epoch
	}
	if err := p.becomeLeader(m.registration(c, img)); err != nil {
		p.logRoleError("cannot become leader", err)
		return
	}
	m.strays.noteLoss(p, c, img)
	if c.NewLeaderEpoch {
		m.logger.Log(level, "became leader", "partition", p.name(),
			"leader_epoch", c.New.LeaderEpoch, "isr", c.New.ISR, "metadata_offset", img.AppliedOffset())
	}
}

// follow opens the replica if necessary and makes it a follower. In a new leader epoch, it assigns the partition to the
// leader's fetcher.
func (m *Manager) follow(c fsm.LocalPartition, img *fsm.Image) {
	p, err := m.openFollower(c, img)
	if err != nil {
		m.opener.recordFailure(c, err)
		m.logger.Error("cannot open follower replica", "error", err)
		return
	}
	m.misplaced.check(p, c.New.DirectoryOf(m.cfg.NodeID))
	m.repairs.track(p, c.New)
	m.inventory.maybeSaveLate(p, img)
	newEpoch, err := p.becomeFollower(m.registration(c, img))
	if err != nil {
		m.fetchers.release(p.id)
		p.logRoleError("cannot become follower", err)
		return
	}
	if !newEpoch {
		return
	}
	m.fetchers.release(p.id)
	if m.restore.maybePause(p, img) {
		return
	}
	if c.New.Leader != noLeader {
		m.fetchers.assign(p, c.New.Leader, c.New.LeaderEpoch)
	}
	m.logger.Debug("became follower", "partition", p.name(), "leader", c.New.Leader,
		"leader_epoch", c.New.LeaderEpoch, "metadata_offset", img.AppliedOffset())
}

// logRoleError logs a failed role change, unless the replica's directory is already known to be offline.
func (p *Partition) logRoleError(what string, err error) {
	if !p.offline() {
		p.logger.Error(what, "error", err)
	}
}

// applyConfigs reloads changed topic configs. It does not run retention, because tools change configs in several steps.
// For example, one call removes retention.ms=-1, and the next sets a year.
func (m *Manager) applyConfigs(d *fsm.Delta, img *fsm.Image) {
	for _, p := range m.partitions.reconfigured(d, img, m.cfg.NodeID) {
		p.configure(m.images.settingsOf(img, p.topic))
	}
}

// applyBrokers rechecks the high watermarks if brokers changed, because a leader stops waiting for a fenced follower
// outside the ISR.
//
// If a broker cannot write, this one tests its own disks. They may have the same fault, and the followers of a hung
// leader get no record that would show it.
func (m *Manager) applyBrokers(d *fsm.Delta) {
	if len(d.Brokers) == 0 {
		return
	}
	for _, b := range d.Brokers {
		if b.New != nil && len(b.New.UnwritableDirectories) > 0 {
			for _, dir := range m.dirs.all {
				dir.testDue.Store(true)
			}
		}
	}
	for _, p := range m.partitions.all() {
		p.recheckHighWatermark()
	}
}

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

// isReplica reports whether img assigns a replica of the partition to broker.
func isReplica(img *fsm.Image, id fsm.PartitionID, broker int32) bool {
	p, ok := img.Partition(id)
	return ok && slices.Contains(p.Replicas, broker)
}

// forEachParallel calls do for every item, with at most atOnce calls running, and waits for all of them.
func forEachParallel[T any](atOnce int, lists [][]T, do func(T)) {
	var doing sync.WaitGroup
	turns := make(chan struct{}, atOnce)
	for _, list := range lists {
		for _, item := range list {
			turns <- struct{}{}
			doing.Go(func() {
				defer func() { <-turns }()
				do(item)
			})
		}
	}
	doing.Wait()
}
