package fsm

import (
	"fmt"
	"iter"
	"slices"
	"strings"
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

// maxTopicNameBytes is Kafka's limit, which leaves space for a partition number in a 255-byte file name.
const maxTopicNameBytes = 249

// The internal topics store the state of the coordinators. A key's partition is its hash modulo the partition count, so
// that count must never change.
const (
	// OffsetsTopic stores consumer groups and their committed offsets.
	OffsetsTopic = "__consumer_offsets"
	// TransactionsTopic stores transactional ids and their transactions.
	TransactionsTopic = "__transaction_state"
)

// IsInternalTopic reports whether a topic stores the state of a coordinator.
func IsInternalTopic(name string) bool { return name == OffsetsTopic || name == TransactionsTopic }

// CheckTopicName validates a topic name by Kafka's rules.
func CheckTopicName(name string) error {
	if name == "" || name == "." || name == ".." {
		return fmt.Errorf("topic name %q is not allowed", name)
	}
	if len(name) > maxTopicNameBytes {
		return fmt.Errorf("topic name has %d characters, the limit is %d", len(name), maxTopicNameBytes)
	}
	for _, r := range name {
		if !topicNameRune(r) {
			return fmt.Errorf("topic name %q has a character other than ASCII letters, digits, '.', '_' and '-'", name)
		}
	}
	return nil
}

func topicNameRune(r rune) bool {
	switch {
	case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
		return true
	default:
		return r == '.' || r == '_' || r == '-'
	}
}

// normalName replaces '.' with '_', as Kafka's metric names do. It returns false if the name has neither character,
// because it then cannot collide with another name.
func normalName(name string) (string, bool) {
	if !strings.ContainsAny(name, "._") {
		return "", false
	}
	return strings.ReplaceAll(name, ".", "_"), true
}
