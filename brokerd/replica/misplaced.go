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
	// Directory is its uuid.
	Directory fsm.UUID
}

// misplacedSet are the replicas whose directory the metadata does not have, or has wrong.
type misplacedSet struct {
	mu sync.Mutex
	// mu guards the following.
	set map[fsm.PartitionID]fsm.UUID
	// changed tells that something came that was not told of.
	changed bool
}

// note compares where a replica is with where the metadata has it.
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

// resetChanged tells once whether something came.
func (s *misplacedSet) resetChanged() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := s.changed
	s.changed = false
	return changed
}

// checkAssignment takes in where the metadata has a replica that is held. A broker with one directory need not say that it is
// there. Of one that is offline it has to be said all the same: without it the metadata does not know that the replica is too.
func (m *Manager) checkAssignment(p *Partition, assigned fsm.UUID) {
	if len(m.dirs) == 1 && assigned == fsm.UnassignedDirectory {
		m.misplaced.forget(p.id)
		return
	}
	m.misplaced.note(p.id, p.dir.ID, assigned)
}

// recordOpenFailure takes in that a replica could not be opened.
func (m *Manager) recordOpenFailure(c fsm.LocalPartition, err error) {
	id := fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}
	if outOfFiles(err) && !slices.Contains(m.openRetries.ids, id) {
		m.openRetries.ids = append(m.openRetries.ids, id)
	}
	var failed *openError
	if errors.As(err, &failed) && !failed.at.IsZero() {
		m.misplaced.note(id, failed.at, m.assigned(c))
	} else {
		m.misplaced.forget(id)
	}
}

// notifyMisplaced tells whoever reports places that there is something to report.
func (m *Manager) notifyMisplaced() {
	if m.misplaced.resetChanged() {
		m.cfg.Misplaced()
	}
}

// Misplaced lists the replicas whose directory the metadata does not have, or has wrong, in a fixed order. It may be called from
// any goroutine and does not wait.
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

// Placed takes in that the metadata has a place, or that it is of no use there.
func (m *Manager) Placed(list ...Place) {
	m.misplaced.mu.Lock()
	defer m.misplaced.mu.Unlock()
	for _, p := range list {
		if m.misplaced.set[p.ID] == p.Directory {
			delete(m.misplaced.set, p.ID)
		}
	}
}
