package fsm

import "slices"

// LocalChanges is the part of a delta that concerns one broker's replicas, like Kafka's LocalReplicaChanges.
type LocalChanges struct {
	// Deleted lists replicas that the broker no longer has, because they were reassigned or their topic was deleted.
	Deleted []LocalPartition
	// Led lists the changed partitions that the broker leads. Followed lists the others, including leaderless ones.
	Led, Followed []LocalPartition
}

// LocalPartition is a changed partition in LocalChanges.
type LocalPartition struct {
	Topic     UUID
	Name      string
	Partition int32
	// Old is nil if the partition was created, and New is nil if it was deleted.
	Old, New *Partition
	// NewLeaderEpoch is true if the leader epoch changed or the broker has just become a replica.
	NewLeaderEpoch bool
}

// Local returns the changes to one broker's replicas. A topic that was deleted and created again appears twice, with
// different ids.
//
// For broker 1:
//
//	change                               list       NewLeaderEpoch
//	leader 2 -> 1                        Led        true
//	ISR [1 2] -> [1 2 3], leader 1       Led        false
//	leader 1 -> none                     Followed   true
//	replicas [2] -> [2 1], leader 2      Followed   true
//	replicas [2 1] -> [2]                Deleted    false
//
// An unchanged partition epoch means that nothing changed (I9), so no other field is compared.
func (d *Delta) Local(broker int32) LocalChanges {
	var c LocalChanges
	for i := range d.Topics {
		t := &d.Topics[i]
		for j := range t.Partitions {
			c.add(broker, t, &t.Partitions[j])
		}
	}
	return c
}

func (c *LocalChanges) add(broker int32, t *TopicDelta, p *PartitionDelta) {
	was := p.Old != nil && slices.Contains(p.Old.Replicas, broker)
	is := p.New != nil && slices.Contains(p.New.Replicas, broker)
	l := LocalPartition{Topic: t.ID, Name: t.Name, Partition: p.Partition, Old: p.Old, New: p.New}
	switch {
	case was && !is:
		c.Deleted = append(c.Deleted, l)
	case !is, was && p.Old.PartitionEpoch == p.New.PartitionEpoch:
	default:
		l.NewLeaderEpoch = !was || p.Old.LeaderEpoch != p.New.LeaderEpoch
		if p.New.Leader == broker {
			c.Led = append(c.Led, l)
		} else {
			c.Followed = append(c.Followed, l)
		}
	}
}
