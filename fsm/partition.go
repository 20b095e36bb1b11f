package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// NoLeader is the value of Partition.Leader for an offline partition.
const NoLeader int32 = -1

// MaxReplicas bounds the replicas of a partition (I20), so that its record fits a frame of a snapshot.
const MaxReplicas = 1024

// PartitionID names a partition.
type PartitionID struct {
	// Topic is the topic's id.
	Topic UUID
	// Partition is the index within the topic, starting at 0.
	Partition int32
}

// Compare orders partitions by topic id and index. The result is as for [cmp.Compare].
func (id PartitionID) Compare(other PartitionID) int {
	return cmp.Or(byUUID(id.Topic, other.Topic), cmp.Compare(id.Partition, other.Partition))
}

// Partition is the state of one partition, like Kafka's PartitionRegistration. Images return copies, which the caller
// may modify.
//
// A typical history, with replicas [1 2 3], min.insync.replicas=2 and ELR enabled:
//
//	event                   leader   ISR       ELR     leader epoch   partition epoch
//	created                 1        [1 2 3]   []      0              0
//	broker 3 falls behind   1        [1 2]     []      0              1
//	broker 2 falls behind   1        [1]       [2]     0              2
//	broker 1 is fenced      2        [2]       [1]     1              3
//
// Broker 3 is not eligible, because the others kept committing records after it left. When broker 2 left, the ISR fell
// below the minimum and the high watermark stopped. So broker 2 can lead without losing a committed record.
type Partition struct {
	// Replicas in order of preference; the first is the preferred leader.
	Replicas []int32
	// ISR lists the in-sync replicas in the order in which the leader proposed them. Invariant: I8.
	ISR []int32
	// Adding and Removing are the replicas that the current reassignment adds and removes (KIP-455). Invariant: they
	// are disjoint subsets of Replicas.
	Adding, Removing []int32
	// Leader is a broker id or NoLeader. Invariant: in ISR or NoLeader (I8).
	Leader int32
	// LeaderEpoch increases with every record that sets the leader (I9). Replicas use it to find where their logs
	// diverge (KIP-101), and brokers use it to reject stale requests (KIP-320).
	LeaderEpoch int32
	// PartitionEpoch increases by one with every change (I9). An ISR proposal carries it, so the controller can reject
	// one that is based on old state (KIP-497).
	PartitionEpoch int32
	// Recovering is true after an unclean election. It is Kafka's leader recovery state RECOVERING (KIP-704).
	Recovering bool
	// UncleanEpoch is the leader epoch of the latest unclean election, or 0. Unlike Recovering it stays, so a replica
	// that returns much later can see that it may have records which the election gave up.
	UncleanEpoch int32
	// AwaitingInventory is true while the controller waits for the replicas to report their logs, for example after a
	// restore. Invariant: the partition then has no leader and an empty ISR.
	AwaitingInventory bool
	// ELR lists the eligible leader replicas, which are outside the ISR but have all committed records (KIP-966).
	// LastKnownELR holds the last leader of a leaderless partition, and the replicas that lost their eligibility in an
	// unclean restart. Invariant: ELR is a subset of Replicas and disjoint from ISR (I8).
	ELR, LastKnownELR []int32
	// Directories[i] is the log directory of Replicas[i] (KIP-858). The list is empty if no directory is recorded.
	Directories []UUID
}

// Record converts the partition to a metadata record.
func (p *Partition) Record(id PartitionID) *metadatav1.Partition {
	return &metadatav1.Partition{
		TopicId:                id.Topic.Bytes(),
		PartitionId:            id.Partition,
		Replicas:               p.Replicas,
		Isr:                    p.ISR,
		RemovingReplicas:       p.Removing,
		AddingReplicas:         p.Adding,
		Leader:                 p.Leader,
		LeaderEpoch:            p.LeaderEpoch,
		PartitionEpoch:         p.PartitionEpoch,
		Recovering:             p.Recovering,
		UncleanLeaderEpoch:     p.UncleanEpoch,
		AwaitingInventory:      p.AwaitingInventory,
		EligibleLeaderReplicas: p.ELR,
		LastKnownElr:           p.LastKnownELR,
		Directories:            uuidBytes(p.Directories),
	}
}

// PartitionFromRecord is the reverse of [Partition.Record].
func PartitionFromRecord(r *metadatav1.Partition) (Partition, error) {
	directories, err := uuidList("directory", r.GetDirectories())
	if err != nil {
		return Partition{}, err
	}
	return Partition{
		Replicas:          slices.Clone(r.GetReplicas()),
		ISR:               slices.Clone(r.GetIsr()),
		Adding:            slices.Clone(r.GetAddingReplicas()),
		Removing:          slices.Clone(r.GetRemovingReplicas()),
		Leader:            r.GetLeader(),
		LeaderEpoch:       r.GetLeaderEpoch(),
		PartitionEpoch:    r.GetPartitionEpoch(),
		Recovering:        r.GetRecovering(),
		UncleanEpoch:      r.GetUncleanLeaderEpoch(),
		AwaitingInventory: r.GetAwaitingInventory(),
		ELR:               slices.Clone(r.GetEligibleLeaderReplicas()),
		LastKnownELR:      slices.Clone(r.GetLastKnownElr()),
		Directories:       directories,
	}, nil
}

// OnlyOn reports whether broker is the only replica known to have all committed records. That is the case if it is the
// only member of ISR and ELR together or, if both are empty, the last known leader (KIP-966).
func (p *Partition) OnlyOn(broker int32) bool {
	complete := slices.Concat(p.ISR, p.ELR)
	if len(complete) == 0 {
		complete = p.LastKnownELR
	}
	return slices.Equal(complete, []int32{broker})
}

// UnderReplicated reports whether a replica is outside the ISR.
// As in Kafka, one that a reassignment adds does not count.
func (p *Partition) UnderReplicated() bool {
	return len(p.ISR) < len(p.Replicas) && slices.ContainsFunc(p.Replicas, func(id int32) bool {
		return !slices.Contains(p.ISR, id) && !slices.Contains(p.Adding, id)
	})
}

// RequiredISR returns how many in-sync replicas a write with acks=all needs. That is min.insync.replicas, capped at the
// number of replicas (KIP-966). Those that a reassignment adds do not count, so that it cannot block writes
// (docs/internals/design/replication.md#required-isr).
func (p *Partition) RequiredISR(minISR int) int {
	return max(1, min(minISR, len(p.Replicas)-len(p.Adding)))
}

// equal compares by value; an empty list equals a nil one.
func (p *Partition) equal(q *Partition) bool {
	return slices.Equal(p.Replicas, q.Replicas) && slices.Equal(p.ISR, q.ISR) &&
		slices.Equal(p.Adding, q.Adding) && slices.Equal(p.Removing, q.Removing) &&
		p.Leader == q.Leader && p.LeaderEpoch == q.LeaderEpoch && p.PartitionEpoch == q.PartitionEpoch &&
		p.Recovering == q.Recovering && p.UncleanEpoch == q.UncleanEpoch && p.AwaitingInventory == q.AwaitingInventory &&
		slices.Equal(p.ELR, q.ELR) && slices.Equal(p.LastKnownELR, q.LastKnownELR) &&
		slices.Equal(p.Directories, q.Directories)
}

// check checks the invariants that need only the partition itself. checkFencing checks I7.
func (p *Partition) check(object partitionName) *Violation {
	if b := p.checkEpochs(object); b != nil {
		return b
	}
	if b := p.checkReplicaList(object); b != nil {
		return b
	}
	if b := p.checkEligible(object); b != nil {
		return b
	}
	return p.checkISR(object)
}

func (p *Partition) checkEpochs(object partitionName) *Violation {
	if p.LeaderEpoch < 0 || p.PartitionEpoch < 0 {
		return violation(9, object.String(), "leader epoch %d or partition epoch %d is negative",
			p.LeaderEpoch, p.PartitionEpoch)
	}
	if p.UncleanEpoch < 0 || p.UncleanEpoch > p.LeaderEpoch {
		return violation(9, object.String(), "the latest unclean election has leader epoch %d, want 0 to %d",
			p.UncleanEpoch, p.LeaderEpoch)
	}
	return nil
}

// checkReplicaList checks the replicas, their directories and the reassignment.
func (p *Partition) checkReplicaList(object partitionName) *Violation {
	if len(p.Replicas) == 0 || len(p.Replicas) > MaxReplicas {
		return violation(8, object.String(), "%d replicas, want 1 to %d", len(p.Replicas), MaxReplicas)
	}
	for i, r := range p.Replicas {
		if r < 0 || slices.Contains(p.Replicas[:i], r) {
			return violation(8, object.String(), "replica %d of %v is negative or listed twice", r, p.Replicas)
		}
	}
	if len(p.Directories) != 0 && len(p.Directories) != len(p.Replicas) {
		return violation(8, object.String(), "%d directories for %d replicas", len(p.Directories), len(p.Replicas))
	}
	if b := p.checkSubset(object, "adding", p.Adding); b != nil {
		return b
	}
	if b := p.checkSubset(object, "removing", p.Removing); b != nil {
		return b
	}
	if id, both := overlap(p.Adding, p.Removing); both {
		return violation(8, object.String(), "replica %d is both adding %v and removing %v", id, p.Adding, p.Removing)
	}
	return nil
}

func (p *Partition) checkSubset(object partitionName, name string, ids []int32) *Violation {
	if detail := subset(ids, p.Replicas); detail != "" {
		return violation(8, object.String(), "%s %v of replicas %v: %s", name, ids, p.Replicas, detail)
	}
	return nil
}

// checkEligible checks the lists of leader candidates: ISR, ELR and last known ELR.
func (p *Partition) checkEligible(object partitionName) *Violation {
	if b := p.checkSubset(object, "ISR", p.ISR); b != nil {
		return b
	}
	if b := p.checkSubset(object, "ELR", p.ELR); b != nil {
		return b
	}
	if id, both := overlap(p.ISR, p.ELR); both {
		return violation(8, object.String(), "broker %d is in both ISR %v and ELR %v", id, p.ISR, p.ELR)
	}
	if len(p.LastKnownELR) > MaxReplicas {
		return violation(8, object.String(), "last known ELR has %d brokers, the limit is %d",
			len(p.LastKnownELR), MaxReplicas)
	}
	return nil
}

// checkISR checks the leader against the ISR (I8). An empty ISR needs another source of candidates: the ELR, the last
// known leader or inventories. Without one, no record would be left of which replica has the data.
func (p *Partition) checkISR(object partitionName) *Violation {
	if p.Leader != NoLeader && !slices.Contains(p.ISR, p.Leader) {
		return violation(8, object.String(), "leader %d is not in ISR %v", p.Leader, p.ISR)
	}
	if p.AwaitingInventory && (p.Leader != NoLeader || len(p.ISR) != 0) {
		return violation(8, object.String(), "awaits inventories, but has leader %d and ISR %v", p.Leader, p.ISR)
	}
	if len(p.ISR) == 0 && !p.AwaitingInventory && len(p.ELR) == 0 && len(p.LastKnownELR) == 0 {
		return violation(8, object.String(), "ISR is empty, but the partition has no ELR and is not awaiting inventories")
	}
	if p.Recovering && len(p.ISR) > 1 {
		return violation(8, object.String(), "ISR %v must have at most one member during leader recovery", p.ISR)
	}
	return nil
}

// subset returns "" if the first list is a subset of the second and has no duplicates. Otherwise it describes the
// problem.
//
// The search is quadratic, but lists usually have three members and it needs no allocation. The length check comes
// first, so an oversized list in a record is rejected at once.
func subset(list, of []int32) string {
	if len(list) > len(of) {
		return "more members than replicas"
	}
	for i, id := range list {
		if !slices.Contains(of, id) {
			return fmt.Sprintf("%d is not a replica", id)
		}
		if slices.Contains(list[:i], id) {
			return fmt.Sprintf("%d is listed twice", id)
		}
	}
	return ""
}

// overlap returns a member that both lists have.
func overlap(a, b []int32) (int32, bool) {
	for _, id := range a {
		if slices.Contains(b, id) {
			return id, true
		}
	}
	return 0, false
}

// MayRepair reports whether a broker may replace its damaged log with a new copy. All other replicas must be in sync,
// so that only one is repaired at a time, and they must be at least minISR.
func (p *Partition) MayRepair(broker int32, minISR int) bool {
	lags := func(id int32) bool { return id != broker && !slices.Contains(p.ISR, id) }
	return p.Leader >= 0 && len(p.Replicas) > max(minISR, 1) && !slices.ContainsFunc(p.Replicas, lags)
}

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
			return fmt.Errorf("leader epoch %d is set, which is allowed only in an election from inventories",
				r.GetLeaderEpoch())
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
	return p.Recovering && p.Leader != NoLeader &&
		!slices.Contains(old.ISR, p.Leader) && !slices.Contains(old.ELR, p.Leader)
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
