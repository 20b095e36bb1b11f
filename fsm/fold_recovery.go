package fsm

import (
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// lineageConfirmed ends the read-only phase after a restore. The controller writes the record only once, so a second
// one indicates a bug.
func (f *fold) lineageConfirmed() error {
	if !f.img.unconfirmed {
		return violation(0, "lineage", "%s is confirmed already", f.img.lineage.ID)
	}
	f.img.unconfirmed = false
	f.delta.Confirmed = true
	return nil
}

// recoveryElected stores a RecoveryElection for the partition's current leader, or adds late inventories to an existing
// one.
//
// A new election must come after the PartitionChange that sets its leader. An update is compared only with the stored
// election. The missing replica may return days later, when the partition has another leader.
func (f *fold) recoveryElected(r *metadatav1.RecoveryElected) error {
	t, err := f.currentTopic(r.GetTopicId())
	if err != nil {
		return err
	}
	object := partitionName{t.name, r.GetPartitionId()}
	p, ok := t.Partition(r.GetPartitionId())
	if !ok {
		return violation(0, object.String(), "does not exist")
	}
	e, err := recoveryFromRecord(r)
	if err != nil {
		return violation(0, object.String(), "recovery election: %v", err)
	}
	id := PartitionID{Topic: t.id, Partition: r.GetPartitionId()}
	old, stated := f.img.recoveries.Get(id)
	switch {
	case stated && old.LeaderEpoch == e.LeaderEpoch:
		if err := e.checkExtends(old); err != nil {
			return violation(0, object.String(), "recovery election: %v", err)
		}
	case e.Leader != p.Leader || e.LeaderEpoch != p.LeaderEpoch:
		return violation(9, object.String(), "recovery election has leader %d in epoch %d, but the partition has leader %d in epoch %d", e.Leader, e.LeaderEpoch, p.Leader, p.LeaderEpoch)
	case subset(e.Missing, p.Replicas) != "":
		return violation(8, object.String(), "recovery election: missing %v of replicas %v: %s", e.Missing, p.Replicas, subset(e.Missing, p.Replicas))
	}
	return recoveryTable.set(f, id, e)
}

// currentTopic returns a topic after the records so far. Unlike edit, it does not add the topic to the Delta.
func (f *fold) currentTopic(raw []byte) (*Topic, error) {
	id, err := requireUUID("topic id", raw)
	if err != nil {
		return nil, violation(0, "topic", "%v", err)
	}
	if e, edited := f.edits[id]; edited && e.after != nil {
		return e.after, nil
	} else if t, ok := f.img.topics.get(id); ok && !edited {
		return t, nil
	}
	return nil, violation(0, "topic "+id.String(), "does not exist")
}

// removeRecoveries removes the recovery elections of a deleted topic.
func (f *fold) removeRecoveries(t *Topic) {
	if f.img.recoveries.Len() == 0 {
		return
	}
	for i := range t.count {
		id := PartitionID{Topic: t.id, Partition: i}
		if _, ok := f.img.recoveries.Get(id); ok {
			recoveryTable.delete(f, id)
		}
	}
}
