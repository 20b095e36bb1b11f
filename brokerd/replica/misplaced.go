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

// recordFailure arranges for an unopened replica to be reported as offline or lost. If the process ran out of file
// descriptors or disk space, it also schedules a retry.
func (o *opener) recordFailure(c fsm.LocalPartition, err error) {
	id := fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}
	if outOfFiles(err) || errors.Is(err, ErrNoSpace) {
		o.retryLater(id)
	}
	var failed *openError
	if errors.As(err, &failed) && !failed.at.IsZero() {
		o.misplaced.note(id, failed.at, c.New.DirectoryOf(o.self))
	} else {
		o.misplaced.forget(id)
	}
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
