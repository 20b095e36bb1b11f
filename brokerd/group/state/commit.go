package state

import (
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// commit handles OffsetCommit. It responds once the records are committed to the log.
func (s *Groups) commit(c *machine.Call, req *kmsg.OffsetCommitRequest) {
	s.commitOffsets(req, nil, func(resp kmsg.Response) { s.reply(c, resp) })
}

// commitOffsets checks the sender and queues the write in one step, so that no rebalance comes in between. txn is nil
// outside a transaction. respond receives an OffsetCommitResponse.
func (s *Groups) commitOffsets(req *kmsg.OffsetCommitRequest, txn *machine.Transaction, respond func(kmsg.Response)) {
	g := s.groups[req.Group]
	if refusal := s.checkCommit(g, req, txn != nil); refusal != nil {
		respond(Refuse(req, refusal))
		return
	}
	if g == nil {
		g = s.group(req.Group)
	}
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	var records []machine.Record
	var partitions []Partition
	for _, t := range req.Topics {
		out := kmsg.NewOffsetCommitResponseTopic()
		out.Topic, out.TopicID = t.Topic, t.TopicID
		for _, p := range t.Partitions {
			answer := kmsg.NewOffsetCommitResponseTopicPartition()
			answer.Partition = p.Partition
			if metadata := text(p.Metadata); len(metadata) > s.limits.MetadataBytesMax {
				answer.ErrorCode = kerr.OffsetMetadataTooLarge.Code
			} else {
				partition := Partition{t.Topic, p.Partition}
				partitions = append(partitions, partition)
				records = append(records, offsetRecord(g.id, partition, s.committed(req, t.TopicID, p)))
			}
			out.Partitions = append(out.Partitions, answer)
		}
		resp.Topics = append(resp.Topics, out)
	}
	if len(records) == 0 {
		respond(resp)
		s.dropIfUnused(g)
		return
	}
	s.writeOffsets(g, &machine.Write{Records: records, Transaction: txn}, partitions, func(refusal *kerr.Error) {
		if refusal == kerr.MessageTooLarge {
			refusal = kerr.InvalidCommitOffsetSize
		}
		if refusal != nil {
			respond(Refuse(req, refusal))
			return
		}
		respond(resp)
	})
}

// inFlight counts the writes of one partition's offset that wait for the log.
type inFlight struct{ all, transactional int }

// writeOffsets writes offset records. The offsets cannot expire while the write is in flight.
func (s *Groups) writeOffsets(g *group, w *machine.Write, partitions []Partition, done func(*kerr.Error)) {
	count := func(change int) {
		for _, p := range partitions {
			n := g.committing[p]
			n.all += change
			if w.Transaction != nil {
				n.transactional += change
			}
			if g.committing[p] = n; n.all == 0 {
				delete(g.committing, p)
			}
		}
	}
	count(1)
	s.queue(g, w, func(refusal *kerr.Error) {
		count(-1)
		done(refusal)
	})
}

// committed returns the offset that a request commits for one partition.
func (s *Groups) committed(req *kmsg.OffsetCommitRequest, topic [16]byte, p kmsg.OffsetCommitRequestTopicPartition) *Offset {
	o := &Offset{
		Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: text(p.Metadata), TopicID: topic,
		CommittedMs: s.now.UnixMilli(), ExpiresMs: -1,
	}
	// before KIP-211, clients chose the retention
	if req.Version >= 2 && req.Version <= 4 && req.RetentionTimeMillis >= 0 {
		o.ExpiresMs = o.CommittedMs + min(req.RetentionTimeMillis, 1<<50)
	}
	return o
}

// checkCommit checks a commit's size and sender. g is nil if the group does not exist.
func (s *Groups) checkCommit(g *group, req *kmsg.OffsetCommitRequest, transactional bool) *kerr.Error {
	if slices.ContainsFunc(req.Topics, func(t kmsg.OffsetCommitRequestTopic) bool { return len(t.Topic) > nameBytesMax }) {
		return kerr.InvalidRequest
	}
	who := committer{
		memberID: req.MemberID, instanceID: req.InstanceID,
		generation: req.Generation, version: req.Version, transactional: transactional,
		partitions: func(yield func([16]byte, int32) bool) {
			for _, t := range req.Topics {
				for _, p := range t.Partitions {
					if !yield(t.TopicID, p.Partition) {
						return
					}
				}
			}
		},
	}
	if refusal := s.checkCommitter(g, who); refusal != nil {
		return refusal
	}
	if transactional && !s.budget.Allows(Owner{Group: req.Group, Host: transactionsHost}, requestedBytes(req)) {
		return kerr.CoordinatorNotAvailable // clients retry
	}
	return nil
}

// memberEpochVersion is the first version of OffsetCommit with GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-848).
const memberEpochVersion = 9

// committer is the sender of an OffsetCommit or a TxnOffsetCommit.
type committer struct {
	memberID   string
	instanceID *string
	generation int32
	// version is the version of OffsetCommit. It is memberEpochVersion in a transaction.
	version       int16
	transactional bool
	// partitions yields the topic id and the number of each committed partition.
	partitions iter.Seq2[[16]byte, int32]
}

// checkCommitter checks that the client may commit (Kafka's validateOffsetCommit).
// g is nil if the group does not exist.
func (s *Groups) checkCommitter(g *group, who committer) *kerr.Error {
	anonymous := who.generation < 0 && who.memberID == "" && who.instanceID == nil
	switch {
	case g == nil && who.generation >= 0 && who.version >= memberEpochVersion:
		return kerr.GroupIDNotFound
	case g == nil && who.generation >= 0:
		return kerr.IllegalGeneration
	case g == nil, g.isEmpty() && who.generation < 0:
		return nil // a consumer with manual assignment, or an admin tool
	case anonymous && who.transactional:
		return nil // before KIP-447, only the transactional id fenced a producer
	case g.consumer != nil:
		return g.consumer.CheckCommit(who.memberID, who.generation, who.version >= memberEpochVersion, who.partitions)
	case anonymous:
		return kerr.UnknownMemberID
	}
	m, refusal := g.find(who.memberID, who.instanceID)
	switch {
	case refusal != nil:
		return refusal
	case who.generation != g.generation:
		return kerr.IllegalGeneration
	case who.transactional:
		return nil // it comes from the producer, so it does not show that the consumer is alive
	case g.phase == completingRebalance:
		return kerr.RebalanceInProgress
	}
	s.touch(g, m)
	return nil
}
