package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/benbjohnson/immutable"
)

// Check verifies all invariants that concern a single image. It recomputes the digest (I1) and the derived indexes
// (I11), so its cost is proportional to the size of the image. It returns the first *Violation that it finds.
func Check(img *Image) error {
	if err := checkObjects(img); err != nil {
		return err
	}
	for _, check := range []func(*Image) *Violation{checkIndex, checkImageDigest} {
		if v := check(img); v != nil {
			return v
		}
	}
	return nil
}

// checkObjects is Check without the digest and the indexes. It is enough for an image that was just read from a
// snapshot, because both were computed during the read.
//
// A correct digest shows only that the reader has what the writer had. These checks catch a writer that had an invalid
// image. See RepairRule for what an operator can do then.
func checkObjects(img *Image) error {
	for _, check := range []func(*Image) *Violation{
		checkGuardState, checkRegistrations, checkNames, checkTopics, checkConfigs,
	} {
		if v := check(img); v != nil {
			return v
		}
	}
	for _, t := range tables {
		if v := t.check(img); v != nil {
			return v
		}
	}
	return nil
}

// checkGuardState checks the offsets and epochs that the guard relies on (I2, I6).
func checkGuardState(img *Image) *Violation { return img.guard.check() }

func (g *guard) check() *Violation {
	switch {
	case g.lineage.ID.IsZero() || g.lineage.ID.Number == 0:
		return violation(6, "lineage", "invalid id %s", g.lineage.ID)
	case g.nextOffset < 1:
		return violation(6, "next metadata offset", "%d is below 1", g.nextOffset)
	case g.nextProducerID < 0:
		return violation(6, "producer ids", "next producer id %d is negative", g.nextProducerID)
	case g.claimOffset < -1 || g.claimOffset >= g.nextOffset:
		return violation(2, "claim", "offset %d is not below the next metadata offset %d", g.claimOffset, g.nextOffset)
	case g.claimOffset == -1 && (g.claim != Claim{} || g.controllerEpoch != 0):
		return violation(2, "claim", "claim %v with controller epoch %d before the first claim", g.claim, g.controllerEpoch)
	case g.claimOffset >= 0 && g.controllerEpoch <= g.epochBase:
		return violation(6, "controller epoch", "%d is not above the epoch base %d", g.controllerEpoch, g.epochBase)
	case g.unconfirmed && len(g.lineage.Ancestors) == 0:
		return violation(22, "lineage", "%s is unconfirmed, but was not created by a restore", g.lineage.ID)
	case g.epochBase < 0:
		return violation(6, "epoch base", "%d is negative", g.epochBase)
	}
	if _, err := ParseUUID(g.clusterID); err != nil {
		return violation(2, "cluster id", "%v", err)
	}
	return nil
}

// checkRegistrations converts each registration to a record and back, so that an image is validated by the same code as
// the log.
func checkRegistrations(img *Image) *Violation {
	for it := img.brokers.Iterator(); !it.Done(); {
		id, b, _ := it.Next()
		if b.ID != id {
			return violation(19, brokerName(id), "registration has the wrong id %d", b.ID)
		}
		if v := checkBrokerEpoch(img, b); v != nil {
			return v
		}
		if _, err := brokerFromRecord(b.Record()); err != nil {
			return violation(0, brokerName(id), "%v", err)
		}
	}
	for it := img.controllers.Iterator(); !it.Done(); {
		id, n, _ := it.Next()
		if _, err := controllerFromRecord(n.Record()); err != nil || n.ID != id {
			return violation(0, controllerName(id), "id %d: %v", n.ID, err)
		}
	}
	return nil
}

// checkBrokerEpoch checks that the epoch is a past metadata offset. A future one could be given to another incarnation,
// and the controller could not distinguish the two (I19).
func checkBrokerEpoch(img *Image, b *Broker) *Violation {
	if b.Epoch == VoidEpoch && (!b.Fenced || len(img.lineage.Ancestors) == 0) {
		return violation(19, brokerName(b.ID), "broker epoch -1 is valid only for a fenced broker after a restore")
	}
	if b.Epoch < VoidEpoch || b.Epoch >= img.nextOffset {
		return violation(19, brokerName(b.ID), "broker epoch %d is not below the next metadata offset %d",
			b.Epoch, img.nextOffset)
	}
	return nil
}

// checkNames verifies that names and ids are one to one (I10).
func checkNames(img *Image) *Violation {
	if img.names.Len() != img.topics.len() {
		return violation(10, "topics", "the image has %d topic names, but %d topic ids", img.names.Len(), img.topics.len())
	}
	for it := img.names.Iterator(); !it.Done(); {
		name, id, _ := it.Next()
		t, ok := img.topics.get(id)
		if !ok || t.id != id || t.name != name {
			return violation(10, "topic "+name, "id %s does not belong to a topic with this name", id)
		}
		if err := CheckTopicName(name); err != nil {
			return violation(0, "topic "+name, "%v", err)
		}
	}
	return nil
}

func checkTopics(img *Image) *Violation {
	unfenced := unfencedCached(img)
	var buf partitionBuf
	for t := range img.Topics() {
		if v := checkShape(t); v != nil {
			return v
		}
		for i := range t.count {
			c, at := t.at(i)
			p := c.view(at, &buf)
			object := partitionName{t.name, i}
			if v := p.check(object); v != nil {
				return v
			}
			if v := checkFencing(unfenced, &p, object); v != nil {
				return v
			}
		}
	}
	return nil
}

// checkShape checks that a topic's chunks match its partition count.
func checkShape(t *Topic) *Violation {
	object := "topic " + t.name
	if t.count < 1 {
		return violation(0, object, "has no partition")
	}
	if want := (int(t.count) + chunkPartitions - 1) / chunkPartitions; len(t.chunks) != want {
		return violation(0, object, "%d chunks for %d partitions, want %d", len(t.chunks), t.count, want)
	}
	for k, c := range t.chunks {
		want := min(chunkPartitions, int(t.count)-k*chunkPartitions)
		if len(c.slots) != want {
			return violation(0, object, "chunk %d has %d partitions, want %d", k, len(c.slots), want)
		}
		for i := range c.slots {
			if _, rare := c.overflow[i]; rare != (c.slots[i].shape&shapeOverflow != 0) {
				return violation(0, object, "partition %d and the overflow table disagree", k*chunkPartitions+i)
			}
		}
	}
	return nil
}

func checkConfigs(img *Image) *Violation {
	for it := img.configs.Iterator(); !it.Done(); {
		r, entries, _ := it.Next()
		if v := checkResource(img, r, entries); v != nil {
			return v
		}
	}
	return nil
}

// checkResource checks the configs of one resource. The keys must be sorted, because lookups use binary search.
func checkResource(img *Image, r ConfigResource, entries []ConfigEntry) *Violation {
	object := "config of " + r.String()
	if err := r.check(); err != nil {
		return violation(0, object, "%v", err)
	}
	if len(entries) == 0 || len(entries) > maxConfigKeys {
		return violation(20, object, "%d keys, want 1 to %d", len(entries), maxConfigKeys)
	}
	if !slices.IsSortedFunc(entries, compareEntries) {
		return violation(0, object, "keys are not in order")
	}
	if _, ok := img.names.Get(r.Name); !ok && r.Type == TopicResource("").Type {
		return violation(10, object, "the topic does not exist")
	}
	return nil
}

// checkIndex recomputes the derived indexes from the topics (I11).
//
// The digest does not cover the indexes, so comparing nodes cannot find a wrong count. Its effect would be silent: with
// a count that is too low, Image.LedBy can skip partitions.
func checkIndex(img *Image) *Violation {
	want := newIndex()
	b := want.edit(&edition{})
	for t := range img.Topics() {
		b.addTopic(t)
	}
	b.finish()
	return want.compare(&img.index)
}

func (x *index) compare(got *index) *Violation {
	const object = "index"
	if x.partitions != got.partitions || x.numLeaderless != got.numLeaderless ||
		x.numImbalanced != got.numImbalanced || x.numAwaiting != got.numAwaiting {
		return violation(11, object, "%d partitions, %d leaderless, %d imbalanced, %d awaiting, want %d, %d, %d, %d",
			got.partitions, got.numLeaderless, got.numImbalanced, got.numAwaiting,
			x.partitions, x.numLeaderless, x.numImbalanced, x.numAwaiting)
	}
	if key, same := sameTopics(x.awaiting, got.awaiting, equal); !same {
		return violation(11, object, "topic %s has a wrong count of partitions that await inventories", key)
	}
	if key, same := sameTopics(x.leaderless, got.leaderless, equal); !same {
		return violation(11, object, "wrong count of leaderless partitions of topic %s", key)
	}
	if key, same := sameTopics(x.imbalanced, got.imbalanced, equal); !same {
		return violation(11, object, "wrong count of imbalanced partitions of topic %s", key)
	}
	if key, same := sameMaps(x.collisions, got.collisions, slices.Equal); !same {
		return violation(11, object, "wrong list of names that collide with %s", key)
	}
	if key, same := sameTopics(x.hosts, got.hosts, (*hostIndex).equal); !same {
		return violation(11, object, "wrong partition counts for %s", brokerName(int32(binary.BigEndian.Uint32(key[:]))))
	}
	return nil
}

func (h *hostIndex) equal(o *hostIndex) bool {
	_, same := sameTopics(h.topics, o.topics, equal)
	return same && h.replicas == o.replicas && h.led == o.led
}

// sameMaps reports whether two maps are equal. If not, it also returns a key at which they differ.
func sameMaps[K, V any](a, b *immutable.SortedMap[K, V], same func(V, V) bool) (K, bool) {
	for it := a.Iterator(); !it.Done(); {
		key, v, _ := it.Next()
		if w, ok := b.Get(key); !ok || !same(v, w) {
			return key, false
		}
	}
	for it := b.Iterator(); !it.Done(); {
		key, _, _ := it.Next()
		if _, ok := a.Get(key); !ok {
			return key, false
		}
	}
	var none K
	return none, true
}

func equal[V comparable](a, b V) bool { return a == b }

// sameTopics is sameMaps for topicMap.
func sameTopics[V any](a, b topicMap[V], same func(V, V) bool) (UUID, bool) {
	for id, v := range a.all() {
		if w, ok := b.get(id); !ok || !same(v, w) {
			return id, false
		}
	}
	for id := range b.all() {
		if _, ok := a.get(id); !ok {
			return id, false
		}
	}
	return UUID{}, true
}

// checkImageDigest recomputes the digest from every object (I1).
func checkImageDigest(img *Image) *Violation {
	objects := img.sumObjects()
	if objects != img.objects {
		return violation(1, "digest", "recomputed object hashes add up to %s, but the image has %s",
			objects.digest(), img.objects.digest())
	}
	if want := objects.add(img.guard.sum()).digest(); want != img.digest {
		return violation(1, "digest", "recomputed value is %s, but the image has %s", want, img.digest)
	}
	return nil
}

// sumObjects recomputes the sum of the hashes of all objects.
func (img *Image) sumObjects() sum {
	var objects sum
	for b := range img.Brokers() {
		objects = objects.add(b.sum())
	}
	for n := range img.Controllers() {
		objects = objects.add(n.sum())
	}
	for it := img.configs.Iterator(); !it.Done(); {
		r, entries, _ := it.Next()
		for _, e := range entries {
			objects = objects.add(configSum(r, e))
		}
	}
	for _, t := range tables {
		objects = objects.add(t.total(img))
	}
	for t := range img.Topics() {
		objects = objects.add(topicSum(t.id, t.name))
		for i, p := range t.Partitions() {
			objects = objects.add(p.sum(PartitionID{Topic: t.id, Partition: i}))
		}
	}
	return objects
}

// Violation is the error for an invalid record or image.
type Violation struct {
	// Invariant is the number in docs/internals/invariants.md. It is 0 for other problems, such as a malformed record.
	Invariant int
	// Object names the invalid object, for example "partition foo-0".
	Object string
	// Detail describes the problem.
	Detail string
}

// Error returns for example "I8: partition foo-0: leader 3 is not in ISR [1 2]".
func (v *Violation) Error() string {
	if v.Invariant == 0 {
		return fmt.Sprintf("%s: %s", v.Object, v.Detail)
	}
	return fmt.Sprintf("I%d: %s: %s", v.Invariant, v.Object, v.Detail)
}

func violation(invariant int, object, format string, args ...any) *Violation {
	return &Violation{Invariant: invariant, Object: object, Detail: fmt.Sprintf(format, args...)}
}
