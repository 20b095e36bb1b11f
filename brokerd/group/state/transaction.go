package state

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// The versions of TxnOffsetCommit that changed its rules.
const (
	// txnAbortableVersion adds TRANSACTION_ABORTABLE.
	txnAbortableVersion = 4
	// txnV2Version is sent by producers that get a new epoch with each transaction (KIP-890).
	txnV2Version = 5
	// txnMemberEpochVersion adds GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319).
	txnMemberEpochVersion = 6
)

// TxnCommit is a TxnOffsetCommit that the transaction coordinator has verified. Each topic has its name and its id.
type TxnCommit struct {
	*kmsg.TxnOffsetCommitRequest
	Verification partlog.Verification
}

// Marker is the request to write one marker. Its response is a [MarkerResult].
type Marker struct {
	kmsg.WriteTxnMarkersRequest // empty; it only provides the methods of a request
	txn                         machine.Transaction
}

// NewMarker returns the request to write m.
func NewMarker(m recordbatch.Marker, from partlog.MarkerSource) *Marker {
	return &Marker{txn: machine.Transaction{
		ProducerID: m.ProducerID, ProducerEpoch: m.ProducerEpoch, Marker: true,
		Commit: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch, Source: from,
	}}
}

// MarkerResult is the response to a [Marker].
type MarkerResult struct {
	kmsg.WriteTxnMarkersResponse // empty; it only provides the methods of a response
	// Refusal is nil if the marker is replicated.
	Refusal *kerr.Error
}

// writeMarker only queues the marker. The log decides whether it is valid, and CompleteWrite then applies it.
func (s *Groups) writeMarker(c *machine.Call, req *Marker) {
	s.out.Writes = append(s.out.Writes, &machine.Write{Transaction: &req.txn, Done: func(refusal *kerr.Error) {
		s.reply(c, &MarkerResult{Refusal: refusal})
	}})
}

// commitInTransaction handles TxnOffsetCommit. It responds once the pending offsets are in the log.
func (s *Groups) commitInTransaction(c *machine.Call, req *TxnCommit) {
	if req.Version < txnV2Version && s.Late(req.ProducerID, req.ProducerEpoch, c.Connection) {
		s.reply(c, nil)
		return
	}
	txn := &machine.Transaction{ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch, Verification: req.Verification}
	s.commitOffsets(plainCommit(req.TxnOffsetCommitRequest), txn, func(resp kmsg.Response) {
		s.reply(c, txnResponse(req.TxnOffsetCommitRequest, resp.(*kmsg.OffsetCommitResponse).Topics))
	})
}

// plainCommit converts a request to an OffsetCommit, so that both follow the same rules.
func plainCommit(req *kmsg.TxnOffsetCommitRequest) *kmsg.OffsetCommitRequest {
	plain := &kmsg.OffsetCommitRequest{
		Version: memberEpochVersion, Group: req.Group, Generation: req.Generation,
		MemberID: req.MemberID, InstanceID: req.InstanceID,
	}
	for _, t := range req.Topics {
		topic := kmsg.OffsetCommitRequestTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{
				Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: p.Metadata,
			})
		}
		plain.Topics = append(plain.Topics, topic)
	}
	return plain
}

// txnResponse converts the result of an OffsetCommit back, with the error codes that the request's version has.
func txnResponse(req *kmsg.TxnOffsetCommitRequest, topics []kmsg.OffsetCommitResponseTopic) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	for _, t := range topics {
		topic := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			switch code := p.ErrorCode; {
			case req.Version < txnMemberEpochVersion &&
				(code == kerr.GroupIDNotFound.Code || code == kerr.StaleMemberEpoch.Code):
				p.ErrorCode = kerr.IllegalGeneration.Code
			case req.Version < txnAbortableVersion && code == kerr.TransactionAbortable.Code:
				p.ErrorCode = kerr.InvalidTxnState.Code
			}
			topic.Partitions = append(topic.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition(p))
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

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
