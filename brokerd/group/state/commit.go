package state

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// commit handles OffsetCommit. It responds once the records are committed to the log.
func (s *Groups) commit(c *machine.Call, req *kmsg.OffsetCommitRequest) {
	g := s.groups[req.Group]
	if refusal := s.checkCommit(g, req); refusal != nil {
		s.refuse(c, refusal)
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
		s.reply(c, resp)
		s.dropIfUnused(g)
		return
	}
	s.writeOffsets(g, records, partitions, func(refusal *kerr.Error) {
		if refusal == kerr.MessageTooLarge {
			refusal = kerr.InvalidCommitOffsetSize
		}
		if refusal != nil {
			s.refuse(c, refusal)
			return
		}
		s.reply(c, resp)
	})
}

// writeOffsets writes offset records. The offsets cannot expire while the write is in flight.
func (s *Groups) writeOffsets(g *group, records []machine.Record, partitions []Partition, done func(*kerr.Error)) {
	for _, p := range partitions {
		g.committing[p]++
	}
	s.write(g, records, func(refusal *kerr.Error) {
		for _, p := range partitions {
			if g.committing[p]--; g.committing[p] == 0 {
				delete(g.committing, p)
			}
		}
		done(refusal)
	})
}

// committed returns the offset that a request commits for one partition.
func (s *Groups) committed(req *kmsg.OffsetCommitRequest, topic [16]byte, p kmsg.OffsetCommitRequestTopicPartition) *Offset {
	o := &Offset{
		Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: text(p.Metadata), TopicID: topic,
		CommittedMs: s.now.UnixMilli(), ExpiresMs: -1,
	}
	if req.Version >= 2 && req.Version <= 4 && req.RetentionTimeMillis >= 0 { // before KIP-211, clients chose the retention
		o.ExpiresMs = o.CommittedMs + min(req.RetentionTimeMillis, 1<<50)
	}
	return o
}

// checkCommit checks that the client may commit (Kafka's ClassicGroup.validateOffsetCommit). g is nil if the group does
// not exist.
func (s *Groups) checkCommit(g *group, req *kmsg.OffsetCommitRequest) *kerr.Error {
	anonymous := req.Generation < 0 && req.MemberID == "" && req.InstanceID == nil
	switch {
	case slices.ContainsFunc(req.Topics, func(t kmsg.OffsetCommitRequestTopic) bool { return len(t.Topic) > nameBytesMax }):
		return kerr.InvalidRequest
	case g == nil && req.Generation >= 0:
		return kerr.IllegalGeneration
	case g == nil, g.phase == empty && req.Generation < 0:
		return nil // a consumer with manual assignment, or an admin tool
	case anonymous:
		return kerr.UnknownMemberID
	}
	m, refusal := g.find(req.MemberID, req.InstanceID)
	switch {
	case refusal != nil:
		return refusal
	case req.Generation != g.generation:
		return kerr.IllegalGeneration
	case g.phase == completingRebalance:
		return kerr.RebalanceInProgress
	}
	s.touch(g, m)
	return nil
}
