package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/benbjohnson/immutable"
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
	// Mirrors lists the mirrors that were set or removed, and TopicMirrors the topics whose TopicMirror was.
	Mirrors, TopicMirrors []string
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

// Diff returns the delta between two images (I5). Subscribers can therefore handle a snapshot like any other change and
// need no separate reload code. Diff skips topics and chunks that the two images share.
//
// An image that was read from a snapshot shares nothing with the current one. Diff then compares every partition, but
// the delta still has only those that differ.
func Diff(old, now *Image) *Delta {
	d := &Delta{
		From:        old.nextOffset,
		To:          now.nextOffset,
		Snapshot:    true,
		ProducerIDs: old.nextProducerID != now.nextProducerID,
		Claimed:     old.claim != now.claim || old.claimOffset != now.claimOffset,
		Confirmed:   old.unconfirmed != now.unconfirmed,
	}
	merge(old.brokers, now.brokers, func(id int32, a, b *Broker) {
		if a == nil || b == nil || (a != b && a.sum() != b.sum()) {
			d.Brokers = append(d.Brokers, BrokerDelta{ID: id, Old: a, New: b})
		}
	})
	merge(old.controllers, now.controllers, func(id int32, a, b *Controller) {
		if a == nil || b == nil || (a != b && a.sum() != b.sum()) {
			d.Controllers = append(d.Controllers, id)
		}
	})
	merge(old.configs, now.configs, func(r ConfigResource, a, b []ConfigEntry) {
		if !slices.Equal(a, b) {
			d.Configs = append(d.Configs, r)
		}
	})
	for _, t := range tables {
		t.diff(d, old, now)
	}
	d.diffTopics(old, now)
	d.sort()
	return d
}

// diffTopics matches topics by id. If a topic was deleted and created again between the images, brokers must drop the
// old logs, and a comparison by name would hide that (KIP-516).
func (d *Delta) diffTopics(old, now *Image) {
	for id, a := range old.topics.all() {
		b, _ := now.topics.get(id)
		if t := diffTopic(a, b); t != nil {
			d.Topics = append(d.Topics, *t)
		}
	}
	for id, b := range now.topics.all() {
		if _, ok := old.topics.get(id); !ok {
			d.Topics = append(d.Topics, *diffTopic(nil, b))
		}
	}
}

// diffTopic returns nil when both are the same.
func diffTopic(a, b *Topic) *TopicDelta {
	if a == b {
		return nil
	}
	d := &TopicDelta{Old: a, New: b}
	if b != nil {
		d.ID, d.Name = b.id, b.name
	} else {
		d.ID, d.Name = a.id, a.name
	}
	for i := int32(0); i < max(a.numPartitions(), b.numPartitions()); i++ {
		if i%chunkPartitions == 0 && sameChunk(a, b, i) {
			i += chunkPartitions - 1
			continue
		}
		if p, differs := diffPartition(a, b, i); differs {
			d.Partitions = append(d.Partitions, p)
		}
	}
	if a != nil && b != nil && len(d.Partitions) == 0 {
		return nil
	}
	return d
}

// sameChunk reports whether both topics share the chunk that begins with partition i.
func sameChunk(a, b *Topic, i int32) bool {
	return i < a.numPartitions() && i < b.numPartitions() && a.chunks[i/chunkPartitions] == b.chunks[i/chunkPartitions]
}

func diffPartition(a, b *Topic, i int32) (PartitionDelta, bool) {
	d := PartitionDelta{Partition: i}
	if i < a.numPartitions() {
		p := a.get(i)
		d.Old = &p
	}
	if i < b.numPartitions() {
		p := b.get(i)
		d.New = &p
	}
	return d, d.Old == nil || d.New == nil || !d.Old.equal(d.New)
}

// numPartitions is like NumPartitions, but returns 0 for a nil topic.
func (t *Topic) numPartitions() int32 {
	if t == nil {
		return 0
	}
	return t.count
}

// merge calls visit for every key that is in either map. It passes the zero value for a missing entry.
//
// Callers can detect a missing entry only because zero values are never stored. A feature at level 0 and a resource
// without configs are deleted, and a quota is always positive.
func merge[K comparable, V any](old, now *immutable.SortedMap[K, V], visit func(key K, a, b V)) {
	var none V
	for it := old.Iterator(); !it.Done(); {
		key, a, _ := it.Next()
		b, _ := now.Get(key)
		visit(key, a, b)
	}
	for it := now.Iterator(); !it.Done(); {
		key, b, _ := it.Next()
		if _, ok := old.Get(key); !ok {
			visit(key, none, b)
		}
	}
}
