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

// inventoryTracker are the partitions of this broker whose leader waits for inventories.
type inventoryTracker struct {
	mu sync.Mutex
	// mu guards the following.
	set map[fsm.PartitionID]struct{}
	// changes counts partitions that began to wait, and times that replicas were taken away: whoever brings a topic back waits for
	// a report that is younger than its deletion, and a replica that was offline leaves no stray that would cause one.
	changes uint64
	// late are logs as they were when this broker learned that their partition got a leader without its report. It then
	// cuts them to the leader's, and what it had is still wanted: it says what the election cost.
	late map[fsm.PartitionID]*controllerv1.ReplicaInventory
	// moved are the replicas that partitions had when the last lineage ended, where this one began with others.
	moved map[fsm.PartitionID][]int32
}

// begin begins anew with a lineage.
func (a *inventoryTracker) begin(moved map[fsm.PartitionID][]int32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.set, a.moved = nil, moved
}

// movedTo returns the replicas that a partition had when the last lineage ended, nil if they are known.
func (a *inventoryTracker) movedTo(id fsm.PartitionID) []int32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.moved[id]
}

// note takes in what changed.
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

// noteLeaderless makes a report due if a partition has lost its leader, because unclean elections compare the logs
// (ADR 0047). It runs after the roles have changed, so that the report includes the partition.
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

// saveLate remembers a log as it is, unless it is remembered already.
func (a *inventoryTracker) saveLate(p *Partition) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, ok := a.late[p.id]; ok {
		return
	}
	if a.late == nil {
		a.late = map[fsm.PartitionID]*controllerv1.ReplicaInventory{}
	}
	a.late[p.id] = p.inventory()
}

// savedLate returns what was remembered of a log, nil if nothing was. What is not wanted any longer is forgotten.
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

// InventoryState tells what a report of the inventory would be about.
type InventoryState struct {
	// Image is the metadata that every role of this broker stands by, nil before the first. A report speaks for it.
	Image *fsm.Image
	// Generation grows when partitions newly await inventories, when replicas are taken away, and when the strays change.
	Generation uint64
	// Awaiting is how many partitions of this broker await inventories.
	Awaiting int
	// Strays tells whether there are any.
	Strays bool
}

// InventoryState may be called from any goroutine and does not wait.
func (m *Manager) InventoryState() InventoryState {
	img := m.applied.Load() // first: what is asked after it is at least as new
	waiting, changes := m.inventory.get()
	return InventoryState{Image: img, Generation: m.generation(changes), Awaiting: waiting, Strays: m.anyStrays()}
}

// generation of the inventory, with came partitions that began to wait. That of a directory that fails stands still, and its
// failure counts.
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

// notifyInventory tells whoever reports the inventory that there may be news: the broker's own registration, partitions
// that wait, strays, a controller that has not been told anything yet.
func (m *Manager) notifyInventory(d *fsm.Delta) {
	_, changes := m.inventory.get()
	generation := m.generation(changes)
	mine := func(b fsm.BrokerDelta) bool { return b.ID == m.cfg.NodeID }
	if generation != m.notifiedGeneration || d.Claimed || slices.ContainsFunc(d.Brokers, mine) {
		m.notifiedGeneration = generation
		m.cfg.InventoryChanged()
	}
}

// Inventory lists the logs that this broker holds and the controller may ask for, and every stray. While partitions await
// inventories it lists all logs; else those without a leader and those that also names: their partitions got a leader
// without this broker's report, and they are told as they were then. The log of a partition that
// awaits inventories stands still: the role that let it grow ended before the partition began to wait.
func (m *Manager) Inventory(also func(fsm.PartitionID) bool) ([]*controllerv1.ReplicaInventory, error) {
	waiting, _ := m.inventory.get()
	held := m.openPartitions()
	list := []*controllerv1.ReplicaInventory{}
	add := func(id fsm.PartitionID, r *controllerv1.ReplicaInventory) {
		r.MovedTo = m.inventory.movedTo(id)
		list = append(list, r)
	}
	for _, p := range held {
		late := also(p.id)
		if r := m.inventory.savedLate(p.id, late); r != nil {
			list = append(list, r)
		} else if waiting > 0 || late || p.leaderless() {
			add(p.id, p.inventory())
		}
	}
	for _, id := range m.unopenedIDs() {
		if waiting > 0 || also(id) || m.withoutLeader(id) {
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

// unreadableInventory says that there may be a log of which nothing is known.
func unreadableInventory(id fsm.PartitionID) *controllerv1.ReplicaInventory {
	return &controllerv1.ReplicaInventory{
		TopicId: id.Topic.Bytes(), PartitionId: id.Partition, LastLeaderEpoch: partlog.NoEpoch, Unreadable: true,
	}
}

// withoutLeader tells whether the metadata has no leader for a partition that is not held.
func (m *Manager) withoutLeader(id fsm.PartitionID) bool {
	p, ok := m.image.Load().Partition(id)
	return ok && p.Leader == noLeader
}

// maybeSaveLate remembers the log of a partition that is about to be followed, if its leader was elected without our report.
func (m *Manager) maybeSaveLate(p *Partition, img *fsm.Image) {
	e, ok := img.RecoveryElection(p.id)
	if ok && LateIn(e, m.cfg.NodeID) {
		m.inventory.saveLate(p)
	}
}

// LateIn tells whether an election was made without a broker's report, and still is.
func LateIn(e *fsm.RecoveryElection, broker int32) bool {
	reported := slices.ContainsFunc(e.Late, func(l fsm.LateInventory) bool { return l.Broker == broker })
	return slices.Contains(e.Missing, broker) && !reported
}

// leaderless tells whether the partition has no leader as far as this broker knows.
func (p *Partition) leaderless() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leaderID == noLeader
}

// inventory of a log. Once its directory failed nobody knows what of it can be read back.
func (p *Partition) inventory() *controllerv1.ReplicaInventory {
	if p.offline() {
		return unreadableInventory(p.id)
	}
	greatest, _ := p.log.LatestEpoch()
	return &controllerv1.ReplicaInventory{
		TopicId: p.id.Topic.Bytes(), PartitionId: p.id.Partition, LastLeaderEpoch: p.log.LastRecordEpoch(), GreatestLeaderEpoch: greatest,
		LogStartOffset: p.log.StartOffset(), LogEndOffset: p.log.EndOffset(), Clean: !p.log.Recovered().Unclean,
	}
}

// strayInventory describes a stray; nil if it is gone meanwhile. Of a log that says nothing of itself only the topic is
// told.
func (m *Manager) strayInventory(d *directory, st stray.Stray) *controllerv1.ReplicaInventory {
	s, err := d.strays.Inspect(st.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	unread := err != nil
	if unread {
		m.logger.Warn("the log of a stray cannot be read", "stray", st.Name, "error", err)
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
