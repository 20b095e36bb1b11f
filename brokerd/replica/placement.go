package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
)

// placement is what has to be known of a replica to find the directory of its log.
type placement struct {
	id fsm.PartitionID
	// assigned is the directory that the metadata has for it.
	assigned fsm.UUID
	// fresh tells that the metadata gave the broker this replica just now, so that no log of it can be anywhere.
	fresh bool
	// dataExpected tells that the metadata counts on what is in its log: it is in the ISR or among those that may lead without it.
	dataExpected bool
	// awaitingInventory tells that the partition awaits inventories: what the broker had of it is wanted.
	awaitingInventory bool
}

// isAssigned tells whether the metadata names a directory.
func (n placement) isAssigned() bool {
	return n.assigned != fsm.UnassignedDirectory && n.assigned != fsm.MigratingDirectory && n.assigned != fsm.LostDirectory
}

// assignedTo tells whether the metadata names this directory.
func (n placement) assignedTo(d *directory) bool { return n.isAssigned() && d.ID == n.assigned }

// acquireDirectory finds the directory of a replica that is not held, and counts the replica there; give back with unplace. The rule
// is that of Kafka's LogManager and ReplicaManager: a log that is found wins over what the metadata says, and the
// metadata is told; a replica without a log goes where the metadata names an online directory, else to the one with
// the fewest replicas. No empty log is made while the real one may be in a directory that is offline, and no stray, which may be
// older, is taken back for one that the metadata has elsewhere. Who joins a partition that has a leader begins empty: a stray
// would be cut to the leader's log, and is kept instead.
func (m *Manager) acquireDirectory(n placement) (*directory, error) {
	if d, err := m.findLog(n); d != nil || err != nil {
		return m.countReplica(d), err
	}
	if n.isAssigned() {
		if err := m.checkReplaceable(n); err != nil {
			return nil, err
		}
	}
	if n.awaitingInventory || n.dataExpected {
		if d, err := m.restoreStray(n.id); d != nil || err != nil {
			return m.countReplica(d), err
		}
	}
	if err := m.checkReplaceable(n); err != nil {
		return nil, err
	}
	return m.chooseDirectory(n)
}

// findLog looks for the log of a replica, first where the metadata has it.
func (m *Manager) findLog(n placement) (*directory, error) {
	online := m.online()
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

// searchOrder orders directories: the one that the metadata names is nearest.
func (n placement) searchOrder(d *directory) int {
	if d.ID == n.assigned {
		return 0
	}
	return 1
}

// restoreStray gives a replica its place again from the newest of its strays.
func (m *Manager) restoreStray(id fsm.PartitionID) (*directory, error) {
	var best *directory
	var newest stray.Name
	for _, d := range m.online() {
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
	taken, err := best.strays.TakeBack(id)
	if err != nil {
		return nil, openFailed(best, err)
	}
	if !taken { // somebody purged it meanwhile
		return nil, nil
	}
	return best, nil
}

// checkReplaceable is why nothing may stand for a log that was not found, nil if it may.
func (m *Manager) checkReplaceable(n placement) error {
	online := m.online()
	switch {
	case slices.ContainsFunc(online, n.assignedTo):
		return nil
	case len(online) < len(m.dirs) && (n.isAssigned() || !n.fresh):
		return m.maybeOfflineError(n)
	case n.dataExpected && (n.isAssigned() || n.assigned == fsm.LostDirectory):
		return fmt.Errorf("its log was in directory %s, which is none of log.dirs, and the metadata counts on what it held; "+
			"bring that log back, or have other replicas lead: %w", n.assigned, ErrStorage)
	}
	return nil
}

// chooseDirectory picks the directory of a replica that has no log yet.
func (m *Manager) chooseDirectory(n placement) (*directory, error) {
	online := m.online()
	if i := slices.IndexFunc(online, n.assignedTo); i >= 0 {
		return m.countReplica(online[i]), nil
	}
	if len(online) == 0 {
		return nil, fmt.Errorf("every log directory is offline: %w", ErrStorage)
	}
	return m.leastLoaded(online), nil
}

// maybeOfflineError is the error of a replica whose log may be in a directory that is offline. If the metadata does not know where it is,
// it is told, so that others lead: the one directory that it can be in, or of several that it is lost, which it then stays
// until it is found. After a guess it would be begun anew when that directory came back without it.
func (m *Manager) maybeOfflineError(n placement) error {
	err := fmt.Errorf("its log may be in a directory that is offline, so that none is begun elsewhere: %w", ErrStorage)
	if n.isAssigned() {
		return err
	}
	offline := slices.DeleteFunc(slices.Clone(m.dirs), func(d *directory) bool { return d.err() == nil })
	if len(offline) == 1 && !offline[0].ID.IsZero() && n.assigned != fsm.LostDirectory {
		return &openError{at: offline[0].ID, err: err}
	}
	return &openError{at: fsm.LostDirectory, err: err}
}

// leastLoaded picks the directory with the fewest replicas, the first of several (Kafka's LogManager.nextLogDirs). A replica
// that is given to a broker although everything is cordoned has to be somewhere all the same.
func (m *Manager) leastLoaded(online []*directory) *directory {
	open := slices.DeleteFunc(slices.Clone(online), func(d *directory) bool { return d.Cordoned })
	if len(open) == 0 {
		open = online
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	d := slices.MinFunc(open, func(a, b *directory) int { return a.replicas - b.replicas })
	d.replicas++
	return d
}

// countReplica counts a replica in a directory, which may be nil.
func (m *Manager) countReplica(d *directory) *directory {
	if d == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	d.replicas++
	return d
}

func (m *Manager) releaseDirectory(d *directory) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d.replicas--
}
