package fsm

import (
	"errors"
	"fmt"
	"iter"
	"math/bits"
	"slices"

	"github.com/benbjohnson/immutable"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Image is the complete metadata at one metadata offset, like Kafka's MetadataImage. It is immutable, so any number of
// goroutines may read it and keep it.
//
// Kafka's controller instead keeps mutable "timeline" collections that it can roll back. With immutable images, a
// rollback is dropping a pointer, and a Raft snapshot is keeping one.
//
// The path to a partition:
//
//	name --names--> topic id --topics--> *Topic --chunks[i/64]--> *chunk --slots[i%64]--> slot
//
// A change copies the path from the root of topics to its chunk, and shares the rest. Mutable maps under a mutex were
// rejected: readers would either block the fold or see half of an entry (docs/internals/design/metadata.md#images).
type Image struct {
	guard
	brokers     *immutable.SortedMap[int32, *Broker]
	controllers *immutable.SortedMap[int32, *Controller]
	topics      topicMap[*Topic]
	// names maps a topic's name to its id. Invariant: one to one with topics (I10).
	names   *immutable.SortedMap[string, UUID]
	configs *immutable.SortedMap[ConfigResource, []ConfigEntry]
	tableMaps
	// index is derived from topics and never in a snapshot (I11).
	index index
	// objects is the sum of the hashes of all objects. digest is objects plus the hash of the guard state.
	objects sum
	digest  Digest
}

// guard holds the values that checkGuard compares an envelope with, and the image's other scalar fields.
//
// All of it is saved in snapshots. A node that starts from a snapshot must drop exactly the same entries as a node that
// has replayed the whole log (I1).
type guard struct {
	clusterID string
	lineage   Lineage
	// nextOffset is the metadata offset of the next record (I6).
	nextOffset int64
	epochBase  int64
	// controllerEpoch is the epoch of the current claim, or 0 before the first claim (I6).
	controllerEpoch int64
	// claimOffset is the metadata offset of the current claim, or -1 before the first claim.
	claimOffset     int64
	claim           Claim
	lastBatchTimeMs int64
	nextProducerID  int64
	// unconfirmed is true from a restore until `skiff quorum confirm`.
	unconfirmed bool
}

func newImage(g guard) *Image {
	img := &Image{
		guard:       g,
		brokers:     immutable.NewSortedMap[int32, *Broker](byID),
		controllers: immutable.NewSortedMap[int32, *Controller](byID),
		names:       immutable.NewSortedMap[string, UUID](byName),
		configs:     immutable.NewSortedMap[ConfigResource, []ConfigEntry](byResource),
		index:       newIndex(),
	}
	for _, t := range tables {
		t.reset(img)
	}
	img.seal()
	return img
}

// seal computes the digest. It must be the last change to the image.
func (img *Image) seal() { img.digest = img.objects.add(img.guard.sum()).digest() }

// Genesis returns the first image of a new cluster. It has no brokers, topics or claim.
//
// The first offset is at least 1, so AppliedOffset is never negative. The guard drops every entry until the first
// claim.
func Genesis(r *metadatav1.LineageStarted) (*Image, error) {
	if r == nil {
		return nil, errors.New("genesis: no record")
	}
	lineage, err := lineageFromProto(r.GetLineage(), r.GetAncestors())
	if err != nil {
		return nil, fmt.Errorf("genesis: %w", err)
	}
	if _, err := ParseUUID(r.GetClusterId()); err != nil {
		return nil, fmt.Errorf("genesis: cluster id: %w", err)
	}
	if r.GetNextMetadataOffset() < 1 || r.GetEpochBase() < 0 {
		return nil, fmt.Errorf("genesis: next metadata offset %d is below 1 or epoch base %d below 0",
			r.GetNextMetadataOffset(), r.GetEpochBase())
	}
	if r.GetUnconfirmed() && len(lineage.Ancestors) == 0 {
		return nil, errors.New("genesis: an unconfirmed lineage must have an ancestor")
	}
	if err := CheckReadable(r.GetLevel()); err != nil {
		return nil, fmt.Errorf("genesis: the cluster %w", err)
	}
	img := newImage(guard{
		clusterID:   r.GetClusterId(),
		lineage:     lineage,
		nextOffset:  r.GetNextMetadataOffset(),
		epochBase:   r.GetEpochBase(),
		claimOffset: -1,
		unconfirmed: r.GetUnconfirmed(),
	})
	if level := r.GetLevel(); level > FirstLevel {
		img.features = img.features.Set(FeatureVersion, level)
		img.objects = img.objects.add(featureSum(FeatureVersion, level))
		img.seal()
	}
	return img, nil
}

// ClusterID returns the cluster's id, the text form of a uuid.
func (img *Image) ClusterID() string { return img.clusterID }

// Lineage returns the history that the image belongs to.
func (img *Image) Lineage() Lineage { return img.lineage }

// NextOffset returns the metadata offset of the next record.
func (img *Image) NextOffset() int64 { return img.nextOffset }

// AppliedOffset returns the metadata offset of the last record folded.
func (img *Image) AppliedOffset() int64 { return img.nextOffset - 1 }

// EpochBase returns the number that is added to the Raft term to get the controller epoch. Raft terms start again after
// a restore, and the base keeps controller epochs increasing.
func (img *Image) EpochBase() int64 { return img.epochBase }

// ControllerEpoch returns the epoch of the current claim, or 0 before the first claim.
func (img *Image) ControllerEpoch() int64 { return img.controllerEpoch }

// ClaimOffset returns the metadata offset of the current claim, or -1 before the first claim.
func (img *Image) ClaimOffset() int64 { return img.claimOffset }

// Claim returns the current claim. It returns false before the first claim.
func (img *Image) Claim() (Claim, bool) { return img.claim, img.claimOffset >= 0 }

// LastBatchTimeMs returns the time at which the controller decided the last batch, in Unix milliseconds.
//
// The controller never lets it decrease, so after a failover it can be ahead of the new controller's clock.
func (img *Image) LastBatchTimeMs() int64 { return img.lastBatchTimeMs }

// Digest returns the checksum of the image in constant time.
func (img *Image) Digest() Digest { return img.digest }

// NextProducerID returns the first producer id that has not been allocated.
func (img *Image) NextProducerID() int64 { return img.nextProducerID }

// Confirmed returns false from a restore until an operator confirms it. During that time the controller rejects changes
// by users and brokers delete nothing, so a restore of the wrong snapshot can be repeated (I22).
func (img *Image) Confirmed() bool { return !img.unconfirmed }

// Broker returns the registration of a broker.
func (img *Image) Broker(id int32) (*Broker, bool) { return img.brokers.Get(id) }

// NumBrokers returns the number of registered brokers.
func (img *Image) NumBrokers() int { return img.brokers.Len() }

// Brokers yields the registered brokers by id.
func (img *Image) Brokers() iter.Seq[*Broker] { return sortedValues(img.brokers) }

// Controller returns the registration of a quorum node.
func (img *Image) Controller(id int32) (*Controller, bool) { return img.controllers.Get(id) }

// Controllers yields the registered quorum nodes by id.
func (img *Image) Controllers() iter.Seq[*Controller] { return sortedValues(img.controllers) }

// Topic returns the topic with this id.
func (img *Image) Topic(id UUID) (*Topic, bool) { return img.topics.get(id) }

// TopicByName returns the topic with this name.
func (img *Image) TopicByName(name string) (*Topic, bool) {
	id, ok := img.names.Get(name)
	if !ok {
		return nil, false
	}
	return img.topics.get(id)
}

// Topics yields the topics by name.
func (img *Image) Topics() iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		for it := img.names.Iterator(); !it.Done(); {
			_, id, _ := it.Next()
			if t, ok := img.topics.get(id); ok && !yield(t) {
				return
			}
		}
	}
}

// HasTopicsOf is a quick test that no topic was created or deleted since an earlier image. It can be false although
// the topics are equal, for example after a snapshot.
func (img *Image) HasTopicsOf(earlier *Image) bool { return img.names == earlier.names }

// NumTopics returns the number of topics.
func (img *Image) NumTopics() int { return img.topics.len() }

// NumPartitions returns the number of partitions of all topics.
func (img *Image) NumPartitions() int { return img.index.partitions }

// TopicNameCollides finds another topic whose name differs from name only in '.' and '_'. Kafka forbids such pairs, for
// example "a.b" and "a_b", because they would have the same metric names.
func (img *Image) TopicNameCollides(name string) (existing string, collides bool) {
	normal, may := normalName(name)
	if !may {
		return "", false
	}
	names, _ := img.index.collisions.Get(normal)
	for _, other := range names {
		if other != name {
			return other, true
		}
	}
	return "", false
}

// Partition returns the state of a partition.
func (img *Image) Partition(id PartitionID) (Partition, bool) {
	t, ok := img.topics.get(id.Topic)
	if !ok {
		return Partition{}, false
	}
	return t.Partition(id.Partition)
}

// Configs returns a copy of a resource's configs, sorted by key.
func (img *Image) Configs(r ConfigResource) []ConfigEntry {
	entries, _ := img.configs.Get(r)
	return slices.Clone(entries)
}

// ConfigValue returns the value of a key on exactly this resource. Package topicconfig applies defaults.
func (img *Image) ConfigValue(r ConfigResource, key string) (string, bool) {
	entries, _ := img.configs.Get(r)
	i, found := findConfig(entries, key)
	if !found {
		return "", false
	}
	return entries[i].Value, true
}

// NumReplicasOf returns the number of partitions that broker has a replica of.
func (img *Image) NumReplicasOf(broker int32) int {
	if h, ok := img.index.hosts.get(hostKey(broker)); ok {
		return h.replicas
	}
	return 0
}

// NumLedBy returns the number of partitions that broker leads.
func (img *Image) NumLedBy(broker int32) int {
	if h, ok := img.index.hosts.get(hostKey(broker)); ok {
		return h.led
	}
	return 0
}

// PartitionsOf yields the partitions that broker has a replica of, by topic id and partition.
func (img *Image) PartitionsOf(broker int32) iter.Seq[PartitionID] {
	return img.hostedBy(broker, func(h hosted) int32 { return h.replicas }, func(c *chunk) partitionMask { return c.replicatedBy(broker) })
}

// LedBy yields the partitions that broker leads, by topic id and partition.
func (img *Image) LedBy(broker int32) iter.Seq[PartitionID] {
	return img.hostedBy(broker, func(h hosted) int32 { return h.led }, func(c *chunk) partitionMask { return c.ledBy(broker) })
}

// NumLeaderless returns the number of partitions without a leader.
func (img *Image) NumLeaderless() int { return img.index.numLeaderless }

// Leaderless yields the partitions without a leader, by topic id and partition.
func (img *Image) Leaderless() iter.Seq[PartitionID] {
	return img.counted(img.index.leaderless, func(c *chunk) partitionMask { return c.ledBy(NoLeader) })
}

// NumAwaiting returns the number of partitions that await inventories.
func (img *Image) NumAwaiting() int { return img.index.numAwaiting }

// Awaiting yields the partitions that await inventories, by topic id and partition. All of them are leaderless.
func (img *Image) Awaiting() iter.Seq[PartitionID] {
	return img.counted(img.index.awaiting, (*chunk).awaiting)
}

// NumImbalanced returns the number of partitions that are not led by their first replica.
func (img *Image) NumImbalanced() int { return img.index.numImbalanced }

// Imbalanced yields the partitions that are not led by their first replica, by topic id and partition.
func (img *Image) Imbalanced() iter.Seq[PartitionID] {
	return img.counted(img.index.imbalanced, (*chunk).imbalanced)
}

// hostedBy walks the topics that a broker hosts and yields the partitions that match.
func (img *Image) hostedBy(broker int32, of func(hosted) int32, match func(*chunk) partitionMask) iter.Seq[PartitionID] {
	return func(yield func(PartitionID) bool) {
		host, ok := img.index.hosts.get(hostKey(broker))
		if !ok {
			return
		}
		for topic, h := range host.topics.all() {
			if !img.scan(topic, of(h), match, yield) {
				return
			}
		}
	}
}

// counted walks the topics of a counting index and yields the partitions that match.
func (img *Image) counted(m topicMap[int32], match func(*chunk) partitionMask) iter.Seq[PartitionID] {
	return func(yield func(PartitionID) bool) {
		for topic, n := range m.all() {
			if !img.scan(topic, n, match, yield) {
				return
			}
		}
	}
}

// scan yields the matching partitions of a topic and stops after n, the count from the index. It returns false if yield
// did.
//
// The inner loop visits the set bits of the mask, lowest first. For chunk 2 and mask 0b1010, it yields partitions 129
// and 131.
func (img *Image) scan(topic UUID, n int32, match func(*chunk) partitionMask, yield func(PartitionID) bool) bool {
	t, ok := img.topics.get(topic)
	if !ok {
		return true
	}
	for k, c := range t.chunks {
		if n == 0 {
			break
		}
		for at := match(c); at != 0; at &= at - 1 {
			n--
			if !yield(PartitionID{Topic: topic, Partition: int32(k*chunkPartitions + bits.TrailingZeros64(uint64(at)))}) {
				return false
			}
		}
	}
	return true
}

func sortedValues[K, V any](m *immutable.SortedMap[K, V]) iter.Seq[V] {
	return func(yield func(V) bool) {
		for it := m.Iterator(); !it.Done(); {
			if _, v, _ := it.Next(); !yield(v) {
				return
			}
		}
	}
}

func sortedPairs[K, V any](m *immutable.SortedMap[K, V]) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for it := m.Iterator(); !it.Done(); {
			if k, v, _ := it.Next(); !yield(k, v) {
				return
			}
		}
	}
}
