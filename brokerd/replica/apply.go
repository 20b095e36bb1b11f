package replica

import (
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// Apply turns news of the metadata into roles, in KRaft's order: replicas that are no longer ours, those we lead,
// those we follow. It is called on one goroutine, and only with metadata that the quorum has confirmed since this
// process started (I22). The first delta of each lineage is the whole image, compared with an empty one.
func (m *Manager) Apply(d *fsm.Delta, img *fsm.Image) {
	past := m.image.Swap(img)
	local := d.Local(m.cfg.NodeID)
	begins := past == nil || past.Lineage().ID != img.Lineage().ID
	m.firstDelta = begins
	if begins || len(d.Configs) > 0 {
		m.readThrottles(img)
	}
	if begins {
		past = m.startLineage(past, img)
		m.openAll(local.Led, local.Followed)
	}
	m.inventory.note(local)
	for _, c := range local.Deleted {
		m.removeReplica(fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}, past, img)
	}
	for _, c := range local.Led {
		m.lead(c, img)
	}
	for _, c := range local.Followed {
		m.follow(c, img)
	}
	if n := newEpochs(local.Followed); n > 0 {
		m.logger.Info("following", "partitions", n, "metadata_offset", img.AppliedOffset())
	}
	if begins {
		m.removeUnassigned(past, img)
		m.checkpointed = nil
	}
	m.notifyMisplaced()
	m.watchConfirmation(past, img)
	m.fetchers.notify()
	m.applyBrokersAndConfigs(d, img)
	m.applied.Store(img)
	m.inventory.noteLeaderless(local.Followed)
	m.notifyInventory(d)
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

// registration of a partition of ours in the image.
func (m *Manager) registration(c fsm.LocalPartition, img *fsm.Image) registration {
	return registration{Partition: *c.New, settings: topicconfig.Of(img, m.cfg.Static, c.Name), self: m.cfg.NodeID}
}

func (m *Manager) lead(c fsm.LocalPartition, img *fsm.Image) {
	p, err := m.getOrOpen(c)
	if err != nil {
		m.recordOpenFailure(c, err)
		m.logError("a partition that we lead cannot be opened", err)
		return
	}
	m.checkAssignment(p, m.assigned(c))
	if c.NewLeaderEpoch {
		m.fetchers.release(p.id)
	}
	if err := p.becomeLeader(m.registration(c, img)); err != nil {
		m.logRoleError(p, "a leadership was refused", err)
		return
	}
	if c.NewLeaderEpoch {
		m.logger.Info("leading", "partition", p.name(), "leader_epoch", c.New.LeaderEpoch, "isr", c.New.ISR, "metadata_offset", img.AppliedOffset())
	}
}

func (m *Manager) follow(c fsm.LocalPartition, img *fsm.Image) {
	p, err := m.getOrOpen(c)
	if err != nil {
		m.recordOpenFailure(c, err)
		m.logError("a partition that we follow cannot be opened", err)
		return
	}
	m.checkAssignment(p, m.assigned(c))
	m.maybeSaveLate(p, img)
	newEpoch, err := p.becomeFollower(m.registration(c, img))
	if err != nil {
		m.fetchers.release(p.id)
		m.logRoleError(p, "a role was refused", err)
		return
	}
	if !newEpoch {
		return
	}
	m.fetchers.release(p.id)
	if m.maybePause(p, img) {
		return
	}
	if c.New.Leader != noLeader {
		m.fetchers.assign(p, c.New.Leader, c.New.LeaderEpoch)
	}
	m.logger.Debug("following", "partition", p.name(), "leader", c.New.Leader, "leader_epoch", c.New.LeaderEpoch, "metadata_offset", img.AppliedOffset())
}

// logRoleError reports a role that was refused. That of a replica in a directory that is offline is no news.
func (m *Manager) logRoleError(p *Partition, what string, err error) {
	if !p.offline() {
		m.logError(what, err)
	}
}

// applyBrokersAndConfigs judges all that we lead anew when brokers changed, and reads configs that changed.
func (m *Manager) applyBrokersAndConfigs(d *fsm.Delta, img *fsm.Image) {
	changed := reconfiguredTopics(d, m.cfg.NodeID)
	if changed == nil && len(d.Brokers) == 0 {
		return
	}
	for _, p := range m.openPartitions() {
		if changed != nil && changed(p.topic) {
			p.configure(topicconfig.Of(img, m.cfg.Static, p.topic))
		} else if len(d.Brokers) > 0 {
			p.recheckHighWatermark()
		}
	}
}

// reconfiguredTopics tells which topics have to read their configs again; nil means none.
func reconfiguredTopics(d *fsm.Delta, self int32) func(topic string) bool {
	if len(d.Configs) == 0 {
		return nil
	}
	all := slices.Contains(d.Configs, fsm.BrokerResource("")) || slices.Contains(d.Configs, fsm.BrokerResource(strconv.Itoa(int(self))))
	return func(topic string) bool { return all || slices.Contains(d.Configs, fsm.TopicResource(topic)) }
}

// getOrOpen returns the partition, opening its log if it is not held yet. A log that was put away is taken back.
func (m *Manager) getOrOpen(c fsm.LocalPartition) (*Partition, error) {
	id := fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}
	m.mu.RLock()
	p, ok := m.partitions[id]
	m.mu.RUnlock()
	if ok {
		return p, nil
	}
	p, err := m.openPartition(m.placementOf(c), c.Name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		err = fmt.Errorf("open %s-%d: %w", c.Name, c.Partition, err)
		m.unopened[id] = err
		return nil, err
	}
	delete(m.unopened, id)
	m.partitions[id] = p
	return p, nil
}

// placementOf is what a partition that is not held needs of its directory. The first delta of a lineage is compared with an empty
// image: what is new in it may have been ours for years. And who becomes a replica only to leave gets back what it had.
func (m *Manager) placementOf(c fsm.LocalPartition) placement {
	was := c.Old != nil && slices.Contains(c.Old.Replicas, m.cfg.NodeID) || slices.Contains(c.New.Removing, m.cfg.NodeID)
	return placement{
		id:       fsm.PartitionID{Topic: c.Topic, Partition: c.Partition},
		assigned: m.assigned(c), fresh: !m.firstDelta && !was, dataExpected: expectsData(c.New, m.cfg.NodeID),
		awaitingInventory: c.New.AwaitingInventory,
	}
}

// assigned is the directory that the metadata has for our replica.
func (m *Manager) assigned(c fsm.LocalPartition) fsm.UUID { return c.New.DirectoryOf(m.cfg.NodeID) }

// openPartition opens the log of a replica in the directory where it is, or shall be.
func (m *Manager) openPartition(n placement, topic string) (*Partition, error) {
	d, err := m.acquireDirectory(n)
	if err != nil {
		return nil, err
	}
	p, err := m.openIn(d, n.id, topic)
	if err != nil {
		m.releaseDirectory(d)
		return nil, notOpened(d, n.id, err)
	}
	return p, nil
}

func (m *Manager) openIn(d *directory, id fsm.PartitionID, topic string) (*Partition, error) {
	dir := d.strays.PartitionDir(id)
	opts := m.logOptions(id)
	s := topicconfig.Of(m.image.Load(), m.cfg.Static, topic)
	opts.SegmentBytes, opts.SegmentAge = int64(s.SegmentBytes), segmentAge(s)
	log, err := partlog.Open(dir, opts)
	if err != nil {
		return nil, fmt.Errorf("open log in %s: %w", dir, err)
	}
	p := newPartition(id, topic, log, m.checkpointed[id])
	p.newView, p.directoryOnline, p.dir = m.newView, m.directoryOnline, d
	if r := log.Recovered(); r.CutAt >= 0 {
		m.logger.Warn("a log was cut at its opening", "partition", p.name(), "what", r.String())
	}
	return p, nil
}

func (m *Manager) logOptions(id fsm.PartitionID) partlog.Options {
	opts := m.cfg.Log
	opts.TopicID, opts.Partition = id.Topic, id.Partition
	return opts
}

// openersMax is how many logs are opened at the same time.
const openersMax = 8

// openAll opens the logs of new partitions side by side: after a kill each of them is read to its end.
func (m *Manager) openAll(lists ...[]fsm.LocalPartition) {
	forEachParallel(openersMax, lists, func(c fsm.LocalPartition) {
		_, _ = m.getOrOpen(c) // whoever takes the role asks again, and reports
	})
}

// forEachParallel calls do for each item, so many at a time, and waits for all.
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
