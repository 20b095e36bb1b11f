package state

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

const (
	// transactionsHost is the name under which the budget counts all transactions, because the log does not store
	// their hosts. So together they get the share of one host, and cannot keep members from joining.
	transactionsHost = "transactions"
	// pendingOverhead estimates the map entries of one pending offset. transactionOverhead estimates the smallest maps
	// of a transaction, and one group, because each transaction can create its own.
	pendingOverhead, transactionOverhead = 320, 3 << 10
)

// transaction holds the pending offsets of a producer: their records are in the log, and its marker is not. Invariant:
// the transaction is in group.undecided for exactly these keys.
type transaction struct {
	offsets map[pendingKey]Offset
	// firstGroup is charged for transactionOverhead.
	firstGroup string
}

type pendingKey struct {
	group     *group
	partition Partition
}

func (k pendingKey) bytes(o Offset) int {
	return pendingOverhead + len(k.group.id) + len(k.partition.Topic) + len(o.Metadata)
}

// requestedBytes returns the most memory that a request's offsets can use while they are pending.
func requestedBytes(req *kmsg.OffsetCommitRequest) int {
	size := transactionOverhead
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			size += pendingOverhead + len(req.Group) + len(t.Topic) + len(text(p.Metadata))
		}
	}
	return size
}

func (s *Groups) chargePending(group string, bytes int) {
	s.budget.Add(Owner{Group: group, Host: transactionsHost}, bytes)
}

// releasePending returns the memory of a transaction to the budget.
func (s *Groups) releasePending(t *transaction) {
	s.chargePending(t.firstGroup, -transactionOverhead)
	for k, o := range t.offsets {
		s.chargePending(k.group.id, -k.bytes(o))
	}
}

// addPending applies an offset record of a transaction.
func (s *Groups) addPending(producer int64, k pendingKey, o Offset) {
	growth := k.bytes(o)
	t := s.transactions[producer]
	if t == nil {
		t = &transaction{offsets: map[pendingKey]Offset{}, firstGroup: k.group.id}
		s.transactions[producer] = t
		growth += transactionOverhead
	}
	if g := k.group; g.undecided == nil {
		g.undecided = map[Partition][]*transaction{}
	}
	if old, replaces := t.offsets[k]; replaces {
		growth -= k.bytes(old)
	} else {
		k.group.undecided[k.partition] = append(k.group.undecided[k.partition], t)
	}
	t.offsets[k] = o
	s.chargePending(k.group.id, growth)
}

// dropPending applies a tombstone to the pending offsets of a partition. Compaction also lets the tombstone replace
// their records.
func (s *Groups) dropPending(g *group, p Partition) {
	k := pendingKey{g, p}
	for _, t := range g.undecided[p] {
		s.chargePending(g.id, -k.bytes(t.offsets[k]))
		delete(t.offsets, k)
	}
	delete(g.undecided, p)
}

// endTransaction applies a marker, and returns the groups that have no pending offsets left.
//
// Of two commits for a partition, the later record wins and not the later marker (I29). Compaction keeps the later
// record too, so a coordinator loads the same offsets before and after it.
func (s *Groups) endTransaction(marker *machine.Transaction) (decided []*group) {
	t := s.transactions[marker.ProducerID]
	if t == nil {
		return nil
	}
	delete(s.transactions, marker.ProducerID)
	s.releasePending(t)
	for k, o := range t.offsets {
		g, p := k.group, k.partition
		if old, exists := g.offsets[p]; marker.Commit && (!exists || old.position < o.position) {
			g.offsets[p] = o
			if !exists {
				s.offsets++
			}
		}
		g.undecided[p] = slices.DeleteFunc(g.undecided[p], func(other *transaction) bool { return other == t })
		if len(g.undecided[p]) == 0 {
			delete(g.undecided, p)
		}
		if len(g.undecided) == 0 {
			decided = append(decided, g)
		}
	}
	return decided
}
