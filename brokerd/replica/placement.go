package replica

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
)

// placement holds the facts that determine a replica's log directory.
type placement struct {
	id fsm.PartitionID
	// assigned is the directory that the metadata records for the replica.
	assigned fsm.UUID
	// fresh is true if the replica was just assigned to this broker, so it cannot have a log yet.
	fresh bool
	// dataExpected is true if the replica is in the ISR or is an eligible leader.
	dataExpected bool
	// adding is true if a reassignment adds the replica, so its log may be large from the start.
	adding bool
	// awaitingInventory is true if the controller is collecting inventories for the partition, so even an old log is
	// useful.
	awaitingInventory bool
}

// isAssigned reports whether the metadata names a real directory and not one of the reserved ids of KIP-858.
func (n placement) isAssigned() bool {
	return n.assigned != fsm.UnassignedDirectory && n.assigned != fsm.MigratingDirectory && n.assigned != fsm.LostDirectory
}

// assignedTo reports whether the metadata assigns the replica to d.
func (n placement) assignedTo(d *directory) bool { return n.isAssigned() && d.ID == n.assigned }

// acquire returns the directory for a replica and counts the replica there. release undoes the count.
// As in Kafka's LogManager, an existing log takes precedence over the metadata. A new log goes to the assigned
// directory, or else to the one with the fewest replicas.
//
// If the real log may be in an offline directory, neither an empty log nor an old stray may replace it. The replica
// could be elected, and the followers would then truncate committed records.
//
// A stray is restored only if the controller needs its data. A replica that joins a partition with a leader starts
// empty, because following that leader could truncate the stray.
func (ds *directories) acquire(n placement) (*directory, error) {
	if d, err := ds.findLog(n); d != nil || err != nil {
		return ds.count(d), err
	}
	if n.isAssigned() {
		if err := ds.checkReplaceable(n); err != nil {
			return nil, err
		}
	}
	if n.awaitingInventory || n.dataExpected {
		if d, err := ds.restoreStray(n.id); d != nil || err != nil {
			return ds.count(d), err
		}
	}
	if err := ds.checkReplaceable(n); err != nil {
		return nil, err
	}
	return ds.choose(n)
}

// findLog returns the online directory that contains the replica's log, or nil.
func (ds *directories) findLog(n placement) (*directory, error) {
	online := ds.online()
	slices.SortStableFunc(online, func(a, b *directory) int { return n.searchOrder(a) - n.searchOrder(b) })
	for _, d := range online {
		switch _, err := os.Stat(d.strays.PartitionDir(n.id)); {
		case err == nil:
			return d, nil
		case !errors.Is(err, fs.ErrNotExist):
			return nil, openFailed(d, err)
		}
	}
	return nil, nil
}

// searchOrder is a sort key that puts the assigned directory first.
func (n placement) searchOrder(d *directory) int {
	if d.ID == n.assigned {
		return 0
	}
	return 1
}

// restoreStray moves a replica's newest stray back to partitions/ and returns its directory, or nil if there is no
// stray.
func (ds *directories) restoreStray(id fsm.PartitionID) (*directory, error) {
	var best *directory
	var newest stray.Name
	for _, d := range ds.online() {
		name, ok, err := d.strays.Newest(id)
		if err != nil {
			return nil, openFailed(d, err)
		}
		if ok && (best == nil || newest.Compare(name) < 0) {
			best, newest = d, name
		}
	}
	if best == nil {
		return nil, nil
	}
	taken, err := best.strays.MoveBack(id)
	if err != nil {
		return nil, openFailed(best, err)
	}
	if !taken { // it was purged concurrently
		return nil, nil
	}
	return best, nil
}

// checkReplaceable returns an error if a missing log must not be replaced by a stray or an empty log.
//
// The first matching row applies:
//
//	the assigned directory is online                                 replace
//	a directory is offline, and the replica is assigned or old       refuse: the log may be there
//	the directory is gone or lost, and the controller expects data   refuse: an empty log could lead
//	anything else                                                    replace
//
// Kafka creates an empty log in the third case.
func (ds *directories) checkReplaceable(n placement) error {
	online := ds.online()
	switch {
	case slices.ContainsFunc(online, n.assignedTo):
		return nil
	case len(online) < len(ds.all) && (n.isAssigned() || !n.fresh):
		return ds.maybeOfflineError(n)
	case n.dataExpected && (n.isAssigned() || n.assigned == fsm.LostDirectory):
		return fmt.Errorf("the log may hold committed records, but its directory %s is not in log.dirs; "+
			"add that directory to log.dirs again, or move the leadership to another replica: %w", n.assigned, ErrStorage)
	}
	return nil
}

// choose picks the directory of a replica that has no log yet.
func (ds *directories) choose(n placement) (*directory, error) {
	online := ds.online()
	if i := slices.IndexFunc(online, n.assignedTo); i >= 0 {
		return ds.count(online[i]), nil
	}
	if len(online) == 0 {
		return nil, fmt.Errorf("every log directory is offline: %w", ErrStorage)
	}
	return ds.leastLoaded(online, n.adding), nil
}

// maybeOfflineError returns the error for a replica whose log may be in an offline directory.
//
// If the metadata has no directory for the replica, the broker must report one, so that the controller moves the
// leadership. With exactly one offline directory, it reports that one. Otherwise it reports the replica as lost and
// does not guess: if the guessed directory came back without the log, an empty log would be created there.
func (ds *directories) maybeOfflineError(n placement) error {
	err := fmt.Errorf("the log may be in an offline directory, so no new log is created; repair the directory and restart the broker: %w", ErrStorage)
	if n.isAssigned() {
		return err
	}
	offline := slices.DeleteFunc(slices.Clone(ds.all), func(d *directory) bool { return d.err() == nil })
	if len(offline) == 1 && !offline[0].ID.IsZero() && n.assigned != fsm.LostDirectory {
		return &openError{at: offline[0].ID, err: err}
	}
	return &openError{at: fsm.LostDirectory, err: err}
}

// leastLoaded returns the first directory with the fewest replicas, like Kafka's LogManager.nextLogDirs. It uses a
// cordoned directory only if all directories are cordoned, and a full one only if all others are full too.
//
// An adding replica goes only to a directory with at least half the free space of the emptiest one. The controller has
// checked that it fits into each of those.
func (ds *directories) leastLoaded(online []*directory, adding bool) *directory {
	open := slices.DeleteFunc(slices.Clone(online), func(d *directory) bool { return d.Cordoned })
	if len(open) == 0 {
		open = online
	}
	if roomy := slices.DeleteFunc(slices.Clone(open), func(d *directory) bool { return d.space.full.Load() }); len(roomy) > 0 {
		open = roomy
	}
	if adding {
		open = withMostSpace(open)
	}
	ds.mu.Lock()
	defer ds.mu.Unlock()
	d := slices.MinFunc(open, func(a, b *directory) int { return a.replicas - b.replicas })
	d.replicas++
	return d
}

// withMostSpace returns the directories with at least half the free space of the emptiest one.
func withMostSpace(dirs []*directory) []*directory {
	free, most := map[*directory]int64{}, int64(0)
	for _, d := range dirs {
		free[d] = max(d.space.free.Load(), 0)
		most = max(most, free[d])
	}
	return slices.DeleteFunc(slices.Clone(dirs), func(d *directory) bool { return free[d] < most/2 })
}

// count counts a replica in a directory, which may be nil.
func (ds *directories) count(d *directory) *directory {
	if d == nil {
		return nil
	}
	ds.mu.Lock()
	defer ds.mu.Unlock()
	d.replicas++
	return d
}

func (ds *directories) release(d *directory) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	d.replicas--
}

// expectsData reports whether the controller assumes that a broker's replica has the committed records. That holds for
// the ISR and for the eligible leader replicas (KIP-966).
func expectsData(p *fsm.Partition, broker int32) bool {
	return slices.Contains(p.ISR, broker) || slices.Contains(p.ELR, broker) || slices.Contains(p.LastKnownELR, broker)
}

// Place is the log directory of a replica.
type Place struct {
	ID fsm.PartitionID
	// Directory is the directory's UUID.
	Directory fsm.UUID
}

// misplacedSet holds the replicas whose directory is missing or wrong in the metadata. The broker reports them, because
// the controller must know which replicas go offline when a directory fails (KIP-858).
type misplacedSet struct {
	oneDirectory bool
	// onChange is Config.Misplaced.
	onChange func()

	mu sync.Mutex
	// mu guards the following.
	set map[fsm.PartitionID]fsm.UUID
	// changed is true if an entry was added or updated since the last notify.
	changed bool
}

// note adds a replica if its actual directory differs from the assigned one, and removes it otherwise.
func (s *misplacedSet) note(id fsm.PartitionID, is, assigned fsm.UUID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if is == assigned {
		delete(s.set, id)
		return
	}
	if s.set == nil {
		s.set = map[fsm.PartitionID]fsm.UUID{}
	}
	if s.set[id] != is {
		s.set[id], s.changed = is, true
	}
}

func (s *misplacedSet) forget(id fsm.PartitionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.set, id)
}

// notify calls onChange if there is something new to report.
func (s *misplacedSet) notify() {
	s.mu.Lock()
	changed := s.changed
	s.changed = false
	s.mu.Unlock()
	if changed {
		s.onChange()
	}
}

// check compares an open replica's directory with the one in the metadata. A broker with a single directory
// reports nothing for unassigned replicas, because it exits when that directory fails.
func (s *misplacedSet) check(p *Partition, assigned fsm.UUID) {
	if s.oneDirectory && assigned == fsm.UnassignedDirectory {
		s.forget(p.id)
		return
	}
	s.note(p.id, p.dir.ID, assigned)
}

// Misplaced returns the replicas whose directory is missing or wrong in the metadata, sorted by partition. It is safe
// for concurrent use and does not block.
func (m *Manager) Misplaced() []Place { return m.misplaced.list() }

func (s *misplacedSet) list() []Place {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]Place, 0, len(s.set))
	for id, dir := range s.set {
		list = append(list, Place{ID: id, Directory: dir})
	}
	slices.SortFunc(list, func(a, b Place) int {
		return cmp.Or(slices.Compare(a.ID.Topic[:], b.ID.Topic[:]), cmp.Compare(a.ID.Partition, b.ID.Partition))
	})
	return list
}

// Placed drops replicas whose directory the controller has recorded or rejected. A replica that has moved again since
// the report stays in the set.
func (m *Manager) Placed(list ...Place) { m.misplaced.placed(list) }

func (s *misplacedSet) placed(list []Place) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range list {
		if s.set[p.ID] == p.Directory {
			delete(s.set, p.ID)
		}
	}
}
