package state

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// deleteOffsets handles OffsetDelete (KIP-496). Offsets of subscribed topics cannot be deleted.
func (s *Groups) deleteOffsets(c *machine.Call, req *kmsg.OffsetDeleteRequest) {
	g := s.groups[req.Group]
	switch {
	case g == nil:
		s.refuse(c, kerr.GroupIDNotFound)
		return
	case g.phase != empty && g.protocolType != consumerType:
		s.refuse(c, kerr.NonEmptyGroup)
		return
	}
	resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
	var partitions []Partition
	for _, t := range req.Topics {
		out := kmsg.NewOffsetDeleteResponseTopic()
		out.Topic = t.Topic
		read := false
		if !g.isEmpty() {
			read, _ = g.subscribes(t.Topic)
		}
		for _, p := range t.Partitions {
			answer := kmsg.NewOffsetDeleteResponseTopicPartition()
			answer.Partition = p.Partition
			if read {
				answer.ErrorCode = kerr.GroupSubscribedToTopic.Code
			} else if partition := (Partition{t.Topic, p.Partition}); g.has(partition) {
				partitions = append(partitions, partition)
			}
			out.Partitions = append(out.Partitions, answer)
		}
		resp.Topics = append(resp.Topics, out)
	}
	s.writeTombstones(g, partitions, false, func(refusal *kerr.Error) {
		if refusal != nil {
			s.refuse(c, refusal)
			return
		}
		s.reply(c, resp)
	})
}

// has reports whether the partition has a committed or pending offset, or a write in flight.
func (g *group) has(p Partition) bool {
	_, committed := g.offsets[p]
	return committed || g.changing(p)
}

// changing reports whether the partition has a pending offset or a write in flight.
func (g *group) changing(p Partition) bool { return g.committing[p].all > 0 || len(g.undecided[p]) > 0 }

// writeTombstones deletes the offsets of partitions, and also the group's records if whole is set. done runs
// immediately if there is nothing to delete.
func (s *Groups) writeTombstones(g *group, partitions []Partition, whole bool, done func(*kerr.Error)) {
	var records []machine.Record
	for _, p := range partitions {
		records = append(records, offsetRecord(g.id, p, nil))
	}
	if whole && g.recorded {
		records = append(records, groupTombstone(g.id))
	}
	if whole && g.consumer != nil {
		records = append(records, g.consumer.Tombstones()...)
		g.deciding = true
		answer := done
		done = func(refusal *kerr.Error) {
			answer(refusal)
			s.endDecision(g)
		}
	}
	if len(records) == 0 {
		done(nil)
		return
	}
	s.writeOffsets(g, &machine.Write{Records: records}, partitions, done)
}

// delete handles DeleteGroups for one group.
func (s *Groups) delete(c *machine.Call, req *kmsg.DeleteGroupsRequest) {
	g := s.groups[req.Groups[0]]
	switch {
	case g == nil:
		s.refuse(c, kerr.GroupIDNotFound)
		return
	case !g.isEmpty():
		s.refuse(c, kerr.NonEmptyGroup)
		return
	}
	partitions := maps.Clone(g.offsets)
	for p := range g.committing {
		partitions[p] = Offset{}
	}
	for p := range g.undecided {
		partitions[p] = Offset{}
	}
	s.writeTombstones(g, sorted(maps.Keys(partitions)), true, func(refusal *kerr.Error) {
		if refusal != nil {
			s.refuse(c, refusal)
			return
		}
		resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
		out := kmsg.NewDeleteGroupsResponseGroup()
		out.Group = g.id
		resp.Groups = []kmsg.DeleteGroupsResponseGroup{out}
		s.reply(c, resp)
	})
}
