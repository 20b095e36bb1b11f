package state

import (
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
		ProducerID: m.ProducerID, ProducerEpoch: m.ProducerEpoch, Marker: true, Commit: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch, Source: from,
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
		Version: memberEpochVersion, Group: req.Group, Generation: req.Generation, MemberID: req.MemberID, InstanceID: req.InstanceID,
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
			case req.Version < txnMemberEpochVersion && (code == kerr.GroupIDNotFound.Code || code == kerr.StaleMemberEpoch.Code):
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
