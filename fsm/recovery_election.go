package fsm

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/benbjohnson/immutable"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// RecoveryElection records that a leader was elected from inventories before all replicas had reported. A missing
// replica may have had a longer log, so operators use this to see which records may be lost. It is immutable once an
// image holds it.
//
// For example, broker 1 is elected with a log that ends at offset 800 in epoch 4, while broker 3 is down. Broker 3
// later reports a log that ends at 950 in epoch 4. The election gave up offsets 800 to 949.
type RecoveryElection struct {
	// Leader and LeaderEpoch are the result of the election.
	Leader, LeaderEpoch int32
	// LastLeaderEpoch and LogEndOffset describe the leader's log at the time of the election. The epoch is -1 for an
	// empty log. Records beyond this point on other replicas will be truncated.
	LastLeaderEpoch int32
	LogEndOffset    int64
	// Missing lists the replicas that had not reported. Invariant: not empty, no duplicates, does not contain Leader.
	Missing []int32
	// Late holds the first report of each missing replica that has returned since, sorted by broker.
	Late []LateInventory
}

// LateInventory describes the log of a replica that reported after the election.
type LateInventory struct {
	Broker int32
	// LastLeaderEpoch is -1 if the log is empty or missing.
	LastLeaderEpoch              int32
	LogStartOffset, LogEndOffset int64
}

// Record converts the election to a metadata record.
func (e *RecoveryElection) Record(id PartitionID) *metadatav1.RecoveryElected {
	r := &metadatav1.RecoveryElected{
		TopicId:         id.Topic.Bytes(),
		PartitionId:     id.Partition,
		Leader:          e.Leader,
		LeaderEpoch:     e.LeaderEpoch,
		LastLeaderEpoch: e.LastLeaderEpoch,
		LogEndOffset:    e.LogEndOffset,
		Missing:         e.Missing,
	}
	for _, l := range e.Late {
		r.Late = append(r.Late, &metadatav1.LateInventory{
			BrokerId: l.Broker, LastLeaderEpoch: l.LastLeaderEpoch,
			LogStartOffset: l.LogStartOffset, LogEndOffset: l.LogEndOffset,
		})
	}
	return r
}

// recoveryFromRecord converts and validates a record.
func recoveryFromRecord(r *metadatav1.RecoveryElected) (*RecoveryElection, error) {
	e := &RecoveryElection{
		Leader:          r.GetLeader(),
		LeaderEpoch:     r.GetLeaderEpoch(),
		LastLeaderEpoch: r.GetLastLeaderEpoch(),
		LogEndOffset:    r.GetLogEndOffset(),
		Missing:         slices.Clone(r.GetMissing()),
	}
	for _, l := range r.GetLate() {
		e.Late = append(e.Late, LateInventory{
			Broker: l.GetBrokerId(), LastLeaderEpoch: l.GetLastLeaderEpoch(),
			LogStartOffset: l.GetLogStartOffset(), LogEndOffset: l.GetLogEndOffset(),
		})
	}
	return e, e.check()
}

func (e *RecoveryElection) check() error {
	if e.Leader < 0 || e.LeaderEpoch < 0 {
		return fmt.Errorf("invalid leader %d or leader epoch %d", e.Leader, e.LeaderEpoch)
	}
	if e.LastLeaderEpoch < -1 || e.LogEndOffset < 0 {
		return fmt.Errorf("invalid last leader epoch %d or log end offset %d", e.LastLeaderEpoch, e.LogEndOffset)
	}
	if len(e.Missing) == 0 || len(e.Missing) > MaxReplicas {
		return fmt.Errorf("%d missing replicas, want 1 to %d", len(e.Missing), MaxReplicas)
	}
	for i, id := range e.Missing {
		if id < 0 || id == e.Leader || slices.Contains(e.Missing[:i], id) {
			return fmt.Errorf("missing replica %d of %v is negative, the leader or listed twice", id, e.Missing)
		}
	}
	return e.checkLate()
}

func (e *RecoveryElection) checkLate() error {
	for i, l := range e.Late {
		if !slices.Contains(e.Missing, l.Broker) {
			return fmt.Errorf("late inventory from broker %d, which was not listed as missing", l.Broker)
		}
		if i > 0 && e.Late[i-1].Broker >= l.Broker {
			return errors.New("late inventories are not sorted by broker")
		}
		if l.LastLeaderEpoch < -1 || l.LogStartOffset < 0 || l.LogEndOffset < l.LogStartOffset {
			return fmt.Errorf("invalid late inventory from broker %d: last leader epoch %d, log from %d to %d",
				l.Broker, l.LastLeaderEpoch, l.LogStartOffset, l.LogEndOffset)
		}
	}
	return nil
}

// checkExtends checks that e differs from old only by additional late inventories.
//
// The first report of a replica is final. The replica then truncates its log to follow the new leader, so a later
// report would hide the loss.
func (e *RecoveryElection) checkExtends(old *RecoveryElection) error {
	if e.Leader != old.Leader || e.LastLeaderEpoch != old.LastLeaderEpoch ||
		e.LogEndOffset != old.LogEndOffset || !slices.Equal(e.Missing, old.Missing) {
		return fmt.Errorf("a different election is already recorded for leader epoch %d", old.LeaderEpoch)
	}
	if len(e.Late) <= len(old.Late) {
		return fmt.Errorf("update has %d late inventories, want more than %d", len(e.Late), len(old.Late))
	}
	for _, l := range old.Late {
		if !slices.Contains(e.Late, l) {
			return fmt.Errorf("the update changes or omits the inventory that broker %d reported after the election", l.Broker)
		}
	}
	return nil
}

// recoveryTable needs no limit, because a partition has at most one election.
var recoveryTable = &table[PartitionID, *RecoveryElection]{
	name: "recovery elections", limit: math.MaxInt, public: true, compare: PartitionID.Compare, field: "recovery_elected",
	in:      func(img *Image) **immutable.SortedMap[PartitionID, *RecoveryElection] { return &img.recoveries },
	changed: func(d *Delta) *[]PartitionID { return &d.Recoveries },
	sum:     func(id PartitionID, e *RecoveryElection) sum { return e.sum(id) },
	record: func(id PartitionID, e *RecoveryElection) *metadatav1.Record {
		return &metadatav1.Record{Kind: &metadatav1.Record_RecoveryElected{RecoveryElected: e.Record(id)}}
	},
	parse: func(r *metadatav1.Record) (PartitionID, *RecoveryElection, error) {
		topic, err := requireUUID("topic id", r.GetRecoveryElected().GetTopicId())
		if err != nil {
			return PartitionID{}, nil, err
		}
		e, err := recoveryFromRecord(r.GetRecoveryElected())
		return PartitionID{Topic: topic, Partition: r.GetRecoveryElected().GetPartitionId()}, e, err
	},
	fits: checkRecovery,
	line: func(id PartitionID, e *RecoveryElection) string {
		return fmt.Sprintf("recovery of %s-%d %s", id.Topic, id.Partition, e)
	},
}

func checkRecovery(img *Image, id PartitionID, e *RecoveryElection) *Violation {
	object := fmt.Sprintf("recovery election of %s-%d", id.Topic, id.Partition)
	if err := e.check(); err != nil {
		return violation(0, object, "%v", err)
	}
	p, ok := img.Partition(id)
	if !ok {
		return violation(0, object, "the partition does not exist")
	}
	if e.LeaderEpoch > p.LeaderEpoch {
		return violation(9, object, "leader epoch %d is above the partition's %d", e.LeaderEpoch, p.LeaderEpoch)
	}
	return nil
}

// RecoveryElection returns the latest recovery election of a partition.
func (img *Image) RecoveryElection(id PartitionID) (*RecoveryElection, bool) {
	return img.recoveries.Get(id)
}

// NumRecoveryElections returns the number of partitions that have a recovery election.
func (img *Image) NumRecoveryElections() int { return img.recoveries.Len() }

// RecoveryElections yields the recovery elections by topic id and partition.
func (img *Image) RecoveryElections() iter.Seq2[PartitionID, *RecoveryElection] {
	return sortedPairs(img.recoveries)
}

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
		return violation(9, object.String(),
			"recovery election has leader %d in epoch %d, but the partition has leader %d in epoch %d",
			e.Leader, e.LeaderEpoch, p.Leader, p.LeaderEpoch)
	case subset(e.Missing, p.Replicas) != "":
		return violation(8, object.String(), "recovery election: missing %v of replicas %v: %s",
			e.Missing, p.Replicas, subset(e.Missing, p.Replicas))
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
