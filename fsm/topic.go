package fsm

import (
	"iter"
	"slices"
)

// Topic is a topic with its partitions. It is immutable.
type Topic struct {
	id     UUID
	name   string
	count  int32
	chunks []*chunk
}

// ID returns the topic's id (KIP-516). Unlike the name, it is never reused for another topic (I10).
func (t *Topic) ID() UUID { return t.id }

// Name returns the topic's name.
func (t *Topic) Name() string { return t.name }

// NumPartitions returns the number of partitions. They are numbered from 0.
func (t *Topic) NumPartitions() int32 { return t.count }

// Partition returns a copy of partition i, or false if it does not exist.
func (t *Topic) Partition(i int32) (Partition, bool) {
	if i < 0 || i >= t.count {
		return Partition{}, false
	}
	return t.get(i), true
}

// PartitionState returns the comparable state of partition i. Many partitions have the same replicas, ISR and leader,
// so the controller can decide once for each distinct state. It returns false if the partition does not exist or does
// not fit in a slot, for example during a reassignment.
func (t *Topic) PartitionState(i int32) (PartitionState, bool) {
	if i < 0 || i >= t.count {
		return PartitionState{}, false
	}
	c, at := t.at(i)
	return c.slots[at].state()
}

// Partitions yields every partition in order of its id.
func (t *Topic) Partitions() iter.Seq2[int32, Partition] {
	return func(yield func(int32, Partition) bool) {
		for i := range t.count {
			if !yield(i, t.get(i)) {
				return
			}
		}
	}
}

func (t *Topic) get(i int32) Partition {
	return t.chunks[i/chunkPartitions].get(int(i % chunkPartitions))
}

// at returns the chunk of partition i and its index in that chunk.
func (t *Topic) at(i int32) (*chunk, int) {
	return t.chunks[i/chunkPartitions], int(i % chunkPartitions)
}

// find is like at, but returns a nil chunk if t is nil or the partition does not exist.
func (t *Topic) find(i int32) (*chunk, int) {
	if i >= t.numPartitions() {
		return nil, 0
	}
	return t.at(i)
}

// clone returns a copy that may be modified. The chunks are still shared.
func (t *Topic) clone() *Topic {
	c := *t
	c.chunks = slices.Clone(t.chunks)
	return &c
}
