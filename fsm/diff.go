package fsm

import (
	"slices"

	"github.com/benbjohnson/immutable"
)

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
