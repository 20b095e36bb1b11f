package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group"
	groupstate "github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// TxnOffsetCommit, key 28, versions 0 to 6: stores a consumer's offsets as part of a transaction. They count only after
// the transaction has committed (I29).
//
// The transaction's coordinator first verifies the group's partition of __consumer_offsets, as for Produce. Version 5
// also adds that partition to the transaction (KIP-890), and version 6 identifies topics by id.
var txnOffsetCommitAPI = api{
	key:        28,
	advertised: versions(0, 6),
	served:     versions(0, 6),
	waits:      true,
	guard:      guard{transactions: authorizer.Write, groups: authorizer.Read, topics: authorizer.Read},
	handle:     handled((*Server).txnOffsetCommit),
}

// The first versions of TxnOffsetCommit with TRANSACTION_ABORTABLE, that add their partition, and with topic ids.
const abortableCommitVersion, addingCommitVersion, topicIDCommitVersion = 4, 5, 6

// txnOffsetCommit passes only existing partitions to the coordinator, like offsetCommit.
func (s *Server) txnOffsetCommit(ctx context.Context, c *call, req *kmsg.TxnOffsetCommitRequest) (kmsg.Response, error) {
	switch {
	case !c.authorizeTransaction(req.TransactionalID):
		return groupstate.Refuse(req, kerr.TransactionalIDAuthorizationFailed), nil
	case !c.authorizeGroup(req.Group):
		return groupDenied(req), nil
	}
	find := c.finder()
	resp, known, results := splitTxnCommit(find, req)
	if len(results) == 0 {
		return resp, nil
	}
	var committed kmsg.Response
	if verification, refusal := s.verifyOffsets(ctx, find.img, req); refusal != nil {
		committed = groupstate.Refuse(known, refusal)
	} else {
		committed = s.authorizedGroupRequest(ctx, c, req.Group,
			&groupstate.TxnCommit{TxnOffsetCommitRequest: known, Verification: verification})
	}
	c.conn.sentAfter = time.Now()
	if committed == nil {
		return nil, fmt.Errorf("transactional id %.200q: %w", req.TransactionalID, errLateRequest)
	}
	for _, t := range committed.(*kmsg.TxnOffsetCommitResponse).Topics {
		for _, p := range t.Partitions {
			*results[0], results = p.ErrorCode, results[1:]
		}
	}
	return resp, nil
}

// splitTxnCommit returns a response that has the errors of denied and unknown partitions, and a request with the other
// partitions. results points to the error codes of those in resp, in the same order.
func splitTxnCommit(find finder, req *kmsg.TxnOffsetCommitRequest) (resp *kmsg.TxnOffsetCommitResponse, known *kmsg.TxnOffsetCommitRequest, results []*int16) {
	resp, known = newResponse[*kmsg.TxnOffsetCommitResponse](req), new(*req)
	known.Topics = nil
	for _, t := range req.Topics {
		out := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(t.Partitions))}
		var there kmsg.TxnOffsetCommitRequestTopic
		for i, p := range t.Partitions {
			var id fsm.PartitionID
			result := &out.Partitions[i]
			if result.Partition = p.Partition; req.Version >= topicIDCommitVersion {
				id, result.ErrorCode = find.byID(t.TopicID, p.Partition)
			} else {
				id, result.ErrorCode = find.byName(t.Topic, p.Partition)
			}
			if result.ErrorCode == 0 {
				there.TopicID, there.Partitions, results = id.Topic, append(there.Partitions, p), append(results, &result.ErrorCode)
			}
		}
		if resp.Topics = append(resp.Topics, out); len(there.Partitions) > 0 {
			there.Topic = find.name(there.TopicID)
			known.Topics = append(known.Topics, there)
		}
	}
	return resp, known, results
}

// verifyOffsets verifies that the group's partition of __consumer_offsets belongs to the transaction (I27). Clients
// retry COORDINATOR_LOAD_IN_PROGRESS without looking for the group's coordinator again.
func (s *Server) verifyOffsets(ctx context.Context, img *fsm.Image, req *kmsg.TxnOffsetCommitRequest) (partlog.Verification, *kerr.Error) {
	topic, ok := img.TopicByName(fsm.OffsetsTopic)
	if !ok {
		return partlog.Verification{}, kerr.NotCoordinator
	}
	id, add := fsm.PartitionID{Topic: topic.ID(), Partition: group.PartitionOf(req.Group, topic.NumPartitions())}, req.Version >= addingCommitVersion
	v, err := s.config.Replicas.BeginVerification(id, partlog.TxnWrite{
		ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch, BaseSequence: recordbatch.NoSequence, TV2: add,
	})
	switch {
	case errors.Is(err, partlog.ErrInvalidProducerEpoch):
		return v, kerr.InvalidProducerEpoch
	case err != nil:
		return v, kerr.NotCoordinator
	case !v.Needed():
		return v, nil
	}
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	verdict := s.config.Verifier.Verify(ctx, state.Verification{
		TransactionalID: req.TransactionalID, ProducerID: req.ProducerID,
		ProducerEpoch: req.ProducerEpoch, Partitions: []fsm.PartitionID{id}, Add: add,
	})
	if refusal := verdict.Of(id); refusal != nil {
		return v, cmp.Or(finalRefusal(refusal, req.Version >= abortableCommitVersion), kerr.CoordinatorLoadInProgress)
	}
	return v.Confirmed(verdict.CoordinatorEpoch), nil
}
