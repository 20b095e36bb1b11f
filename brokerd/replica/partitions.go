package replica

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/skiffmq/skiff/fsm"
)

// partitionSet holds the replicas of this broker. Only Manager.Apply and Manager.Reopen add and remove them.
type partitionSet struct {
	// mu guards the following. No other lock is acquired while it is held.
	mu   sync.RWMutex
	open map[fsm.PartitionID]*Partition
	// listed has the values of open in the order in which they were opened. If it is longer, it also has removed
	// ones. Its elements are never overwritten, so all can share it.
	listed []*Partition
	// unopened holds the error of each assigned replica that could not be opened.
	unopened map[fsm.PartitionID]error
	closed   bool
}

func newPartitionSet() *partitionSet {
	return &partitionSet{open: map[fsm.PartitionID]*Partition{}, unopened: map[fsm.PartitionID]error{}}
}

// get returns an open partition, or the reason why this broker cannot serve it.
func (s *partitionSet) get(id fsm.PartitionID) (*Partition, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	switch p, ok := s.open[id]; {
	case ok:
		return p, nil
	case s.closed:
		return nil, ErrClosed
	case s.unopened[id] != nil:
		return nil, s.unopened[id]
	default:
		return nil, fmt.Errorf("%s-%d: %w", id.Topic, id.Partition, ErrUnknownPartition)
	}
}

// all returns the open partitions, so that callers can iterate without holding mu. They must not change the list.
func (s *partitionSet) all() []*Partition {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.listed) > len(s.open) {
		s.listed = slices.DeleteFunc(slices.Clone(s.listed), func(p *Partition) bool { return s.open[p.id] != p })
	}
	return slices.Clip(s.listed)
}

// unopenedIDs returns the assigned replicas that could not be opened.
func (s *partitionSet) unopenedIDs() []fsm.PartitionID {
	s.mu.RLock()
	defer s.mu.RUnlock()
	list := make([]fsm.PartitionID, 0, len(s.unopened))
	for id := range s.unopened {
		list = append(list, id)
	}
	return list
}

// failures returns the errors of the replicas that could not be opened, and whether the set is closed.
func (s *partitionSet) failures() (unopened map[fsm.PartitionID]error, closed bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return maps.Clone(s.unopened), s.closed
}

func (s *partitionSet) add(p *Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.unopened, p.id)
	s.open[p.id], s.listed = p, append(s.listed, p)
}

// addUnopened stores why a replica could not be opened, so that requests can return it.
func (s *partitionSet) addUnopened(id fsm.PartitionID, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unopened[id] = err
}

// remove forgets a replica. It returns nil if the replica was not open.
func (s *partitionSet) remove(id fsm.PartitionID) *Partition {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.open[id]
	delete(s.open, id)
	delete(s.unopened, id)
	return p
}

// markClosed makes get return ErrClosed for the replicas that are not open. It reports whether it was the first call.
func (s *partitionSet) markClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := !s.closed
	s.closed = true
	return first
}

// reconfigured returns the partitions whose configs may have changed. Broker configs are the defaults for all topics.
func (s *partitionSet) reconfigured(d *fsm.Delta, img *fsm.Image, self int32) (list []*Partition) {
	own := fsm.BrokerResource(strconv.Itoa(int(self)))
	if slices.Contains(d.Configs, fsm.BrokerResource("")) || slices.Contains(d.Configs, own) {
		return s.all()
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	resources := slices.Clone(d.Configs)
	for _, promoted := range d.TopicMirrors {
		resources = append(resources, fsm.TopicResource(promoted))
	}
	for _, r := range resources {
		topic, ok := img.TopicByName(r.Name)
		if !ok || r != fsm.TopicResource(r.Name) {
			continue
		}
		for i := range topic.NumPartitions() {
			if p := s.open[fsm.PartitionID{Topic: topic.ID(), Partition: i}]; p != nil {
				list = append(list, p)
			}
		}
	}
	return list
}
