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

// inventory tracks when this broker must report its inventory: the logs it has and their end offsets. After a
// restore or an undelete, the ISR in the metadata is out of date, so the controller waits for inventories and elects
// the longest log.
type inventory struct {
	self       int32
	images     *images
	partitions *partitionSet
	dirs       *directories
	// onChange is Config.InventoryChanged.
	onChange func()
	// notifiedGeneration is the generation at the last notify. It is owned by the goroutine that calls Apply.
	notifiedGeneration uint64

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

// begin resets the inventory for a new lineage.
func (inv *inventory) begin(moved map[fsm.PartitionID][]int32) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	inv.set, inv.moved = nil, moved
}

// movedTo returns a partition's replicas before the restore, or nil if the restored metadata already lists them.
func (inv *inventory) movedTo(id fsm.PartitionID) []int32 {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	return inv.moved[id]
}

// note updates the inventory from a metadata delta.
func (inv *inventory) note(local fsm.LocalChanges) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	if len(local.Deleted) > 0 {
		inv.changes++
	}
	for _, c := range local.Deleted {
		delete(inv.set, fsm.PartitionID{Topic: c.Topic, Partition: c.Partition})
	}
	for _, list := range [][]fsm.LocalPartition{local.Led, local.Followed} {
		for _, c := range list {
			inv.noteOne(fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}, c.New.AwaitingInventory)
		}
	}
}

// noteLeaderless makes a report due if a partition has lost its leader, because unclean elections compare the logs. It
// runs after the roles have changed, so that the report includes the partition.
func (inv *inventory) noteLeaderless(followed []fsm.LocalPartition) {
	lostLeader := func(c fsm.LocalPartition) bool {
		return c.NewLeaderEpoch && c.New.Leader == noLeader && !c.New.AwaitingInventory
	}
	if slices.ContainsFunc(followed, lostLeader) {
		inv.mu.Lock()
		defer inv.mu.Unlock()
		inv.changes++
	}
}

func (inv *inventory) noteOne(id fsm.PartitionID, waits bool) {
	_, waited := inv.set[id]
	switch {
	case waits && !waited:
		if inv.set == nil {
			inv.set = map[fsm.PartitionID]struct{}{}
		}
		inv.set[id] = struct{}{}
		inv.changes++
	case !waits:
		delete(inv.set, id)
		delete(inv.moved, id)
	}
}

// saveLate saves the current state of a log, unless a state is already saved.
func (inv *inventory) saveLate(p *Partition) {
	r := p.inventory()
	inv.mu.Lock()
	defer inv.mu.Unlock()
	if _, ok := inv.late[p.id]; ok {
		return
	}
	if inv.late == nil {
		inv.late = map[fsm.PartitionID]*controllerv1.ReplicaInventory{}
	}
	inv.late[p.id] = r
}

// savedLate returns the saved state of a log, or nil. If wanted is false, it deletes the state first.
func (inv *inventory) savedLate(id fsm.PartitionID, wanted bool) *controllerv1.ReplicaInventory {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	if !wanted {
		delete(inv.late, id)
	}
	return inv.late[id]
}

func (inv *inventory) get() (waiting int, changes uint64) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	return len(inv.set), inv.changes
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
func (m *Manager) InventoryState() InventoryState { return m.inventory.state() }

func (inv *inventory) state() InventoryState {
	img := inv.images.applied.Load() // loaded first, so that the other values are at least as new
	waiting, changes := inv.get()
	changes += inv.dirs.changes() // neither count decreases, so every event increases the sum
	return InventoryState{Image: img, Generation: changes, Awaiting: waiting, Strays: inv.dirs.anyStrays()}
}

// notify calls Config.InventoryChanged if the generation changed, this broker's registration changed, or a new
// controller became active. A new controller does not have the earlier reports.
func (inv *inventory) notify(d *fsm.Delta) {
	_, changes := inv.get()
	generation := changes + inv.dirs.changes()
	mine := func(b fsm.BrokerDelta) bool { return b.ID == inv.self }
	if generation != inv.notifiedGeneration || d.Claimed || slices.ContainsFunc(d.Brokers, mine) {
		inv.notifiedGeneration = generation
		inv.onChange()
	}
}

// Inventory lists all strays and the logs that the controller may need for an election. While any partition is waiting
// for inventories, that means all logs. Otherwise it means the logs without a leader, and those for which also returns
// true.
//
// The log of a waiting partition cannot grow, because its role was stopped before the wait began.
func (m *Manager) Inventory(also func(fsm.PartitionID) bool) ([]*controllerv1.ReplicaInventory, error) {
	return m.inventory.report(also)
}

func (inv *inventory) report(also func(fsm.PartitionID) bool) ([]*controllerv1.ReplicaInventory, error) {
	waiting, _ := inv.get()
	held := inv.partitions.all()
	list := []*controllerv1.ReplicaInventory{}
	add := func(id fsm.PartitionID, r *controllerv1.ReplicaInventory) {
		r.MovedTo = inv.movedTo(id)
		list = append(list, r)
	}
	for _, p := range held {
		late := also(p.id)
		if r := inv.savedLate(p.id, late); r != nil {
			list = append(list, r)
		} else if inv.comparesLogs(p) {
			add(p.id, p.electionInventory())
		} else if waiting > 0 || late || p.leaderless() {
			add(p.id, p.inventory())
		}
	}
	for _, id := range inv.partitions.unopenedIDs() {
		if waiting > 0 || also(id) || inv.images.withoutLeader(id) {
			add(id, unreadableInventory(id))
		}
	}
	for _, d := range inv.dirs.online() {
		strays, err := d.strays.List()
		if err != nil {
			return nil, openFailed(d, err)
		}
		for _, st := range strays {
			if r := d.strayInventory(st); r != nil {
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
func (inv *inventory) comparesLogs(p *Partition) bool {
	if !p.leaderless() {
		return false
	}
	part, ok := inv.images.latest.Load().Partition(p.id)
	return ok && !part.AwaitingInventory
}

// maybeSaveLate handles a leader that was elected before this broker sent its inventory. It saves the log's offsets
// before the follower truncates, so that the controller can show how many records were lost.
func (inv *inventory) maybeSaveLate(p *Partition, img *fsm.Image) {
	e, ok := img.RecoveryElection(p.id)
	if ok && LateIn(e, inv.self) {
		inv.saveLate(p)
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
		TopicId: p.id.Topic.Bytes(), PartitionId: p.id.Partition,
		LastLeaderEpoch: p.log.LastRecordEpoch(), GreatestLeaderEpoch: greatest,
		LogStartOffset: p.log.StartOffset(), LogEndOffset: p.log.EndOffset(),
		Clean: !p.log.Recovered().Unclean, Complete: p.log.Complete(),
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
func (d *directory) strayInventory(st stray.Stray) *controllerv1.ReplicaInventory {
	s, err := d.strays.Inspect(st.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	unread := err != nil
	if unread {
		d.logger.Warn("cannot read the log of a stray replica", "stray", st.Name, "error", err)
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
		TopicId: st.ID.Topic.Bytes(), PartitionId: st.ID.Partition,
		LastLeaderEpoch: s.LastEpoch, GreatestLeaderEpoch: s.GreatestEpoch,
		LogStartOffset: s.StartOffset, LogEndOffset: s.EndOffset, Clean: s.Clean, Stray: about, Unreadable: unread,
	}
}
