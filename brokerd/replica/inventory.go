package replica

import (
	"errors"
	"io/fs"
	"slices"
	"sync"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// inventoryTracker tracks when this broker must report its inventory: the logs it has and their end offsets. After a
// restore or an undelete, the ISR in the metadata is out of date, so the controller waits for inventories and elects
// the longest log.
type inventoryTracker struct {
	mu sync.Mutex
	// mu guards the following. set holds the local partitions that are waiting for inventories.
	set map[fsm.PartitionID]struct{}
	// changes counts the events that require a new report. Removing a replica is such an event, because an undelete
	// waits for a report that is newer than the deletion.
	changes uint64
	// late holds the state of logs whose leader was elected without this broker's report. The logs are about to be
	// truncated, but the controller needs their old end offsets to show how many records were lost.
	late map[fsm.PartitionID]*controllerv1.ReplicaInventory
	// moved holds the last known replicas of partitions that were reassigned after the restored snapshot was taken.
	moved map[fsm.PartitionID][]int32
}

// begin resets the tracker for a new lineage.
func (a *inventoryTracker) begin(moved map[fsm.PartitionID][]int32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.set, a.moved = nil, moved
}

// movedTo returns a partition's replicas before the restore, or nil if the restored metadata already lists them.
func (a *inventoryTracker) movedTo(id fsm.PartitionID) []int32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.moved[id]
}

// note updates the tracker from a metadata delta.
func (a *inventoryTracker) note(local fsm.LocalChanges) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(local.Deleted) > 0 {
		a.changes++
	}
	for _, c := range local.Deleted {
		delete(a.set, fsm.PartitionID{Topic: c.Topic, Partition: c.Partition})
	}
	for _, list := range [][]fsm.LocalPartition{local.Led, local.Followed} {
		for _, c := range list {
			a.noteOne(fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}, c.New.AwaitingInventory)
		}
	}
}

// noteLeaderless makes a report due if a partition has lost its leader, because unclean elections compare the logs. It
// runs after the roles have changed, so that the report includes the partition.
func (a *inventoryTracker) noteLeaderless(followed []fsm.LocalPartition) {
	lostLeader := func(c fsm.LocalPartition) bool {
		return c.NewLeaderEpoch && c.New.Leader == noLeader && !c.New.AwaitingInventory
	}
	if slices.ContainsFunc(followed, lostLeader) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.changes++
	}
}

func (a *inventoryTracker) noteOne(id fsm.PartitionID, waits bool) {
	_, waited := a.set[id]
	switch {
	case waits && !waited:
		if a.set == nil {
			a.set = map[fsm.PartitionID]struct{}{}
		}
		a.set[id] = struct{}{}
		a.changes++
	case !waits:
		delete(a.set, id)
		delete(a.moved, id)
	}
}

// saveLate saves the current state of a log, unless a state is already saved.
func (a *inventoryTracker) saveLate(p *Partition) {
	r := p.inventory()
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, ok := a.late[p.id]; ok {
		return
	}
	if a.late == nil {
		a.late = map[fsm.PartitionID]*controllerv1.ReplicaInventory{}
	}
	a.late[p.id] = r
}

// savedLate returns the saved state of a log, or nil. If wanted is false, it deletes the state first.
func (a *inventoryTracker) savedLate(id fsm.PartitionID, wanted bool) *controllerv1.ReplicaInventory {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !wanted {
		delete(a.late, id)
	}
	return a.late[id]
}

func (a *inventoryTracker) get() (waiting int, changes uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.set), a.changes
}

// InventoryState lets the caller decide whether to send an inventory report, without building one.
type InventoryState struct {
	// Image is the metadata that all roles reflect, or nil before the first Apply.
	Image *fsm.Image
	// Generation increases when a partition loses its leader or starts to wait for inventories, when a replica is
	// removed, and when the strays change.
	Generation uint64
	// Awaiting is the number of local partitions that are waiting for inventories.
	Awaiting int
	// Strays is true if this broker has any strays.
	Strays bool
}

// InventoryState returns the current state. It is safe for concurrent use and does not block.
func (m *Manager) InventoryState() InventoryState {
	img := m.images.applied.Load() // loaded first, so that the other values are at least as new
	waiting, changes := m.inventory.get()
	return InventoryState{Image: img, Generation: m.generation(changes), Awaiting: waiting, Strays: m.anyStrays()}
}

// generation returns the sum of changes, the changes to strays, and the directory failures. These counters never
// decrease, so every event increases the sum.
func (m *Manager) generation(changes uint64) uint64 {
	for _, d := range m.dirs {
		if d.strays != nil {
			changes += d.strays.Changes()
		}
		if d.err() != nil {
			changes++
		}
	}
	return changes
}

func (m *Manager) anyStrays() bool {
	return slices.ContainsFunc(m.online(), func(d *directory) bool { return d.strays.Any() })
}

// notifyInventory calls Config.InventoryChanged if the generation changed, this broker's registration changed, or a new
// controller became active. A new controller does not have the earlier reports.
func (m *Manager) notifyInventory(d *fsm.Delta) {
	_, changes := m.inventory.get()
	generation := m.generation(changes)
	mine := func(b fsm.BrokerDelta) bool { return b.ID == m.cfg.NodeID }
	if generation != m.notifiedGeneration || d.Claimed || slices.ContainsFunc(d.Brokers, mine) {
		m.notifiedGeneration = generation
		m.cfg.InventoryChanged()
	}
}

// Inventory lists all strays and the logs that the controller may need for an election. While any partition is waiting
// for inventories, that means all logs. Otherwise it means the logs without a leader, and those for which also returns
// true.
//
// The log of a waiting partition cannot grow, because its role was stopped before the wait began.
func (m *Manager) Inventory(also func(fsm.PartitionID) bool) ([]*controllerv1.ReplicaInventory, error) {
	waiting, _ := m.inventory.get()
	held := m.partitions.all()
	list := []*controllerv1.ReplicaInventory{}
	add := func(id fsm.PartitionID, r *controllerv1.ReplicaInventory) {
		r.MovedTo = m.inventory.movedTo(id)
		list = append(list, r)
	}
	for _, p := range held {
		late := also(p.id)
		if r := m.inventory.savedLate(p.id, late); r != nil {
			list = append(list, r)
		} else if m.comparesLogs(p) {
			add(p.id, p.electionInventory())
		} else if waiting > 0 || late || p.leaderless() {
			add(p.id, p.inventory())
		}
	}
	for _, id := range m.partitions.unopenedIDs() {
		if waiting > 0 || also(id) || m.images.withoutLeader(id) {
			add(id, unreadableInventory(id))
		}
	}
	for _, d := range m.online() {
		strays, err := d.strays.List()
		if err != nil {
			return nil, openFailed(d, err)
		}
		for _, st := range strays {
			if r := m.strayInventory(d, st); r != nil {
				add(st.ID, r)
			}
		}
	}
	return list, nil
}

// unreadableInventory describes a replica that may have a log but cannot be read.
func unreadableInventory(id fsm.PartitionID) *controllerv1.ReplicaInventory {
	return &controllerv1.ReplicaInventory{
		TopicId: id.Topic.Bytes(), PartitionId: id.Partition, LastLeaderEpoch: partlog.NoEpoch, Unreadable: true,
	}
}

// comparesLogs reports whether the partition may need an unclean election. Partitions that wait after a restore do not
// count: they can be millions, and their election needs the earlier leader epochs of few logs.
func (m *Manager) comparesLogs(p *Partition) bool {
	if !p.leaderless() {
		return false
	}
	part, ok := m.images.latest.Load().Partition(p.id)
	return ok && !part.AwaitingInventory
}

// maybeSaveLate handles a leader that was elected before this broker sent its inventory. It saves the log's offsets
// before the follower truncates, so that the controller can show how many records were lost.
func (m *Manager) maybeSaveLate(p *Partition, img *fsm.Image) {
	e, ok := img.RecoveryElection(p.id)
	if ok && LateIn(e, m.cfg.NodeID) {
		m.inventory.saveLate(p)
	}
}

// LateIn reports whether an election took place without a broker's inventory, and that inventory is still missing.
func LateIn(e *fsm.RecoveryElection, broker int32) bool {
	reported := slices.ContainsFunc(e.Late, func(l fsm.LateInventory) bool { return l.Broker == broker })
	return slices.Contains(e.Missing, broker) && !reported
}

// leaderless reports whether the partition has no leader.
func (p *Partition) leaderless() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leaderID == noLeader
}

// inventory describes the log. A log in an offline directory is reported as unreadable.
func (p *Partition) inventory() *controllerv1.ReplicaInventory {
	if p.offline() {
		return unreadableInventory(p.id)
	}
	greatest, _ := p.log.LatestEpoch()
	r := &controllerv1.ReplicaInventory{
		TopicId: p.id.Topic.Bytes(), PartitionId: p.id.Partition, LastLeaderEpoch: p.log.LastRecordEpoch(), GreatestLeaderEpoch: greatest,
		LogStartOffset: p.log.StartOffset(), LogEndOffset: p.log.EndOffset(), Clean: !p.log.Recovered().Unclean, Complete: p.log.Complete(),
		Damaged: p.damaged() != nil || p.log.Cut(),
	}
	p.mu.Lock()
	high := p.highWatermark()
	p.mu.Unlock()
	if high > r.GetLogStartOffset() {
		r.HighWatermark, r.HighWatermarkEpoch = high, p.log.EpochAt(high-1)
	}
	if high < r.GetLogEndOffset() { // the other logs may have diverged from these records
		p.addEarlierEpochs(r)
	}
	return r
}

// reportedEpochsMax bounds the earlier leader epochs that are reported for one log (I20). An election needs only those
// since the last flush of the other replicas.
const reportedEpochsMax = 16

// electionInventory is like inventory, and adds the earlier leader epochs that unclean recovery compares.
func (p *Partition) electionInventory() *controllerv1.ReplicaInventory {
	r := p.inventory()
	p.addEarlierEpochs(r)
	return r
}

func (p *Partition) addEarlierEpochs(r *controllerv1.ReplicaInventory) {
	r.EarlierEpochs = nil
	for epoch := r.GetLastLeaderEpoch(); epoch > 0 && len(r.GetEarlierEpochs()) < reportedEpochsMax; {
		var end int64
		if epoch, end = p.log.EndOffsetForEpoch(epoch - 1); end <= r.GetLogStartOffset() {
			break
		}
		r.EarlierEpochs = append(r.EarlierEpochs, &controllerv1.LeaderEpochEnd{LeaderEpoch: epoch, EndOffset: end})
	}
}

// strayInventory describes a stray, or returns nil if it was just purged. If its log is unreadable, the result has the
// topic but no offsets.
func (m *Manager) strayInventory(d *directory, st stray.Stray) *controllerv1.ReplicaInventory {
	s, err := d.strays.Inspect(st.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	unread := err != nil
	if unread {
		m.logger.Warn("cannot read the log of a stray replica", "stray", st.Name, "error", err)
		s = partlog.Summary{LastEpoch: partlog.NoEpoch, GreatestEpoch: partlog.NoEpoch}
	}
	about := &controllerv1.StrayReplica{
		TopicName: st.Topic.Name, NumPartitions: st.Topic.Partitions, ReplicationFactor: st.Topic.ReplicationFactor,
		SinceMs: st.Since.UnixMilli(), SizeBytes: s.SizeBytes,
	}
	for _, c := range st.Topic.Configs {
		about.Configs = append(about.Configs, &controllerv1.StrayConfig{Key: c.Key, Value: c.Value})
	}
	return &controllerv1.ReplicaInventory{
		TopicId: st.ID.Topic.Bytes(), PartitionId: st.ID.Partition, LastLeaderEpoch: s.LastEpoch, GreatestLeaderEpoch: s.GreatestEpoch,
		LogStartOffset: s.StartOffset, LogEndOffset: s.EndOffset, Clean: s.Clean, Stray: about, Unreadable: unread,
	}
}
