package replica

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/skiffmq/skiff/fsm"
)

// Place is the log directory of a replica.
type Place struct {
	ID fsm.PartitionID
	// Directory is the directory's UUID.
	Directory fsm.UUID
}

// misplacedSet holds the replicas whose directory is missing or wrong in the metadata. The broker reports them, because
// the controller must know which replicas go offline when a directory fails (KIP-858).
type misplacedSet struct {
	mu sync.Mutex
	// mu guards the following.
	set map[fsm.PartitionID]fsm.UUID
	// changed is true if an entry was added or updated since the last resetChanged.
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

// resetChanged returns the changed flag and clears it.
func (s *misplacedSet) resetChanged() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := s.changed
	s.changed = false
	return changed
}

// checkAssignment compares an open replica's directory with the one in the metadata. A broker with a single directory
// reports nothing for unassigned replicas, because it exits when that directory fails.
func (m *Manager) checkAssignment(p *Partition, assigned fsm.UUID) {
	if len(m.dirs) == 1 && assigned == fsm.UnassignedDirectory {
		m.misplaced.forget(p.id)
		return
	}
	m.misplaced.note(p.id, p.dir.ID, assigned)
}

// recordOpenFailure arranges for an unopened replica to be reported as offline or lost. If the process ran out of file
// descriptors or disk space, it also schedules a retry.
func (m *Manager) recordOpenFailure(c fsm.LocalPartition, err error) {
	id := fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}
	if (outOfFiles(err) || errors.Is(err, ErrNoSpace)) && !slices.Contains(m.openRetries.ids, id) {
		m.openRetries.ids = append(m.openRetries.ids, id)
	}
	var failed *openError
	if errors.As(err, &failed) && !failed.at.IsZero() {
		m.misplaced.note(id, failed.at, m.assigned(c))
	} else {
		m.misplaced.forget(id)
	}
}

// notifyMisplaced calls Config.Misplaced if there is something new to report.
func (m *Manager) notifyMisplaced() {
	if m.misplaced.resetChanged() {
		m.cfg.Misplaced()
	}
}

// Misplaced returns the replicas whose directory is missing or wrong in the metadata, sorted by partition. It is safe
// for concurrent use and does not block.
func (m *Manager) Misplaced() []Place {
	m.misplaced.mu.Lock()
	defer m.misplaced.mu.Unlock()
	list := make([]Place, 0, len(m.misplaced.set))
	for id, dir := range m.misplaced.set {
		list = append(list, Place{ID: id, Directory: dir})
	}
	slices.SortFunc(list, func(a, b Place) int {
		return cmp.Or(slices.Compare(a.ID.Topic[:], b.ID.Topic[:]), cmp.Compare(a.ID.Partition, b.ID.Partition))
	})
	return list
}

// Placed drops replicas whose directory the controller has recorded or rejected. A replica that has moved again since
// the report stays in the set.
func (m *Manager) Placed(list ...Place) {
	m.misplaced.mu.Lock()
	defer m.misplaced.mu.Unlock()
	for _, p := range list {
		if m.misplaced.set[p.ID] == p.Directory {
			delete(m.misplaced.set, p.ID)
		}
	}
}
