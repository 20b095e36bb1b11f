package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// Delta lists what an entry or a snapshot changed, like Kafka's MetadataDelta. It lets subscribers do work that is
// proportional to the change instead of scanning the image. It is immutable.
//
// A delta has only the states before and after. If the leader goes from broker 1 to 2 and back, Old and New both
// have leader 1, and the leader epoch has grown by two. Broker 1 must still start a new leader epoch. So
// subscribers must compare epochs, and must not expect them to grow by one.
//
// A fold lists what its records touched, so it can list a config that was set to the same value. Diff lists only
// real differences.
type Delta struct {
	// From and To are the next metadata offsets before and after.
	From, To int64
	// Snapshot is true if the delta comes from Diff. It can then span any number of entries.
	Snapshot bool
	// Brokers is sorted by id.
	Brokers []BrokerDelta
	// Topics is sorted by name. If a topic was deleted and created again, the deletion comes first.
	Topics []TopicDelta
	// Configs are the resources with a key that was set or removed.
	Configs []ConfigResource
	// Controllers are the quorum nodes whose registration changed.
	Controllers []int32
	// Voters are the node ids whose QuorumVoter changed.
	Voters []int32
	// Marks lists the marks that were set or deleted.
	Marks []MarkKey
	// Recoveries lists the partitions whose RecoveryElection was added, updated or removed.
	Recoveries []PartitionID
	// Features lists the features whose level was set.
	Features []string
	// Quotas lists the entities for which a quota was set or removed.
	Quotas []QuotaEntity
	// Security lists the changed ACLs, credentials, tokens and denials.
	Security SecurityDelta
	// ProducerIDs is true if a block of producer ids was allocated.
	ProducerIDs bool
	// Claimed is true if a claim was opened.
	Claimed bool
	// Confirmed is true if Image.Confirmed changed.
	Confirmed bool
	// Answered is true if a response was stored.
	Answered bool

	// quotas and responses are the keys from which sort derives Quotas and Answered.
	quotas    []quotaID
	responses []int64
}

// SecurityDelta lists the changed ACLs, SCRAM credentials, delegation tokens and denied certificates.
type SecurityDelta struct {
	// ACLs are the ids of access control entries that were added or removed, in order.
	ACLs []UUID
	// ScramCredentials that were set or removed, by user and mechanism.
	ScramCredentials []ScramID
	// Tokens are the ids of delegation tokens that were made, renewed or removed, in order.
	Tokens []string
	// Denials are the names that were denied or allowed again, in order.
	Denials []string
}

// BrokerDelta is a changed registration. Old is nil for a new broker, and New is nil for an unregistered one.
type BrokerDelta struct {
	ID       int32
	Old, New *Broker
}

// TopicDelta is a topic before and after; Old is nil when it was created, New when it was removed.
type TopicDelta struct {
	ID       UUID
	Name     string
	Old, New *Topic
	// Partitions lists the changed partitions in order. It has all partitions if the topic was created or removed.
	Partitions []PartitionDelta
}

// PartitionDelta is a changed partition. Old is nil if it was created, and New is nil if it was removed.
type PartitionDelta struct {
	Partition int32
	Old, New  *Partition
}

// Empty reports whether nothing but offsets changed.
func (d *Delta) Empty() bool {
	return len(d.Brokers)+len(d.Topics)+len(d.Configs)+len(d.Controllers) == 0 &&
		!d.ProducerIDs && !d.Claimed && !d.Confirmed &&
		!slices.ContainsFunc(tables, func(t anyTable) bool { return t.hasChanged(d) })
}

// sort sorts and completes the lists. Several are filled from Go maps, and all nodes must see the same order.
func (d *Delta) sort() {
	slices.SortFunc(d.Brokers, func(a, b BrokerDelta) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(d.Topics, compareTopicDeltas)
	slices.SortFunc(d.Configs, compareResources)
	slices.Sort(d.Controllers)
	for _, t := range tables {
		t.sortChanged(d)
	}
	for _, id := range d.quotas {
		d.Quotas = append(d.Quotas, id.entity)
	}
	d.Quotas, d.Answered = slices.Compact(d.Quotas), len(d.responses) > 0
}

// compareTopicDeltas orders by name, and puts a deletion before a creation. Otherwise a subscriber that keeps
// state by name would create the state of the new topic and then delete it.
func compareTopicDeltas(a, b TopicDelta) int {
	if c := strings.Compare(a.Name, b.Name); c != 0 {
		return c
	}
	if (a.New == nil) != (b.New == nil) {
		if a.New == nil {
			return -1
		}
		return 1
	}
	return byUUID(a.ID, b.ID)
}
