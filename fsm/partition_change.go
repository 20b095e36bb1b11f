package fsm

import (
	"errors"
	"fmt"
	"math"
	"slices"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Changed returns the partition after applying r, like Kafka's PartitionRegistration.merge. Records normally carry no
// epochs. They are derived here, so a decision cannot forget to raise them (I9). The result shares slices with p and r.
//
// A change is therefore not idempotent: folding it twice raises the epochs twice. The offset checks of Apply and Follow
// ensure that each record is folded once.
func (p *Partition) Changed(r *metadatav1.PartitionChange) (Partition, error) {
	q := *p
	if !q.replaceLists(r) && r.Leader == nil && r.Recovering == nil && r.AwaitingInventory == nil {
		return Partition{}, errors.New("the change record sets no field")
	}
	if r.Directories != nil {
		list, err := uuidList("directory", r.GetDirectories().GetUuids())
		if err != nil {
			return Partition{}, err
		}
		q.Directories = list
	}
	if r.Recovering != nil {
		q.Recovering = r.GetRecovering()
	}
	if r.AwaitingInventory != nil {
		q.AwaitingInventory = r.GetAwaitingInventory()
	}
	if p.PartitionEpoch == math.MaxInt32 {
		return Partition{}, fmt.Errorf("partition epoch %d would overflow", p.PartitionEpoch)
	}
	q.PartitionEpoch++
	if err := q.elect(p, r); err != nil {
		return Partition{}, err
	}
	if q.electedUncleanly(p) {
		q.UncleanEpoch = q.LeaderEpoch
	}
	return q, nil
}

// elect sets the leader and the leader epoch. Every record that sets a leader raises the epoch by one, even if the
// leader stays the same. Only an election from inventories may give an explicit epoch, because it must exceed the
// epochs in the replicas' logs.
func (p *Partition) elect(old *Partition, r *metadatav1.PartitionChange) error {
	if r.Leader == nil {
		if r.LeaderEpoch != nil {
			return fmt.Errorf("leader epoch %d is set without a leader", r.GetLeaderEpoch())
		}
		return nil
	}
	p.Leader = r.GetLeader()
	if r.LeaderEpoch != nil {
		if !old.AwaitingInventory || p.AwaitingInventory {
			return fmt.Errorf("leader epoch %d is set, which is allowed only in an election from inventories", r.GetLeaderEpoch())
		}
		if r.GetLeaderEpoch() <= old.LeaderEpoch {
			return fmt.Errorf("leader epoch %d must be greater than %d", r.GetLeaderEpoch(), old.LeaderEpoch)
		}
		p.LeaderEpoch = r.GetLeaderEpoch()
		return nil
	}
	if old.LeaderEpoch == math.MaxInt32 {
		return fmt.Errorf("leader epoch %d would overflow", old.LeaderEpoch)
	}
	p.LeaderEpoch++
	return nil
}

// electedUncleanly reports whether p has a new leader that old did not list as having all committed records.
func (p *Partition) electedUncleanly(old *Partition) bool {
	return p.Recovering && p.Leader != NoLeader && !slices.Contains(old.ISR, p.Leader) && !slices.Contains(old.ELR, p.Leader)
}

// replaceLists copies the broker lists that r sets. It reports whether r sets any list.
//
// The lists are wrapped in messages because protobuf cannot distinguish an empty repeated field from an absent one.
// Here nil means "unchanged", and an empty message means "clear the list".
func (p *Partition) replaceLists(r *metadatav1.PartitionChange) bool {
	present := r.Directories != nil
	for _, l := range []struct {
		to   *[]int32
		from *metadatav1.BrokerIDs
	}{
		{&p.ISR, r.GetIsr()},
		{&p.Replicas, r.GetReplicas()},
		{&p.Removing, r.GetRemovingReplicas()},
		{&p.Adding, r.GetAddingReplicas()},
		{&p.ELR, r.GetEligibleLeaderReplicas()},
		{&p.LastKnownELR, r.GetLastKnownElr()},
	} {
		if l.from != nil {
			*l.to = l.from.GetIds()
			present = true
		}
	}
	return present
}
