package state

import (
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetch handles OffsetFetch for one group, in the format of version 8. A partition without a committed offset gets
// offset -1 and no error.
func (s *Groups) fetch(c *Call, req *kmsg.OffsetFetchRequest) {
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	requested := req.Groups[0]
	out := kmsg.NewOffsetFetchResponseGroup()
	out.Group, out.Topics = requested.Group, []kmsg.OffsetFetchResponseGroupTopic{}
	offsets := map[Partition]Offset{}
	if g := s.groups[requested.Group]; g != nil {
		offsets = g.offsets
	}
	if requested.Topics == nil {
		out.Topics = allOffsets(offsets)
	}
	for _, t := range requested.Topics {
		topic := kmsg.NewOffsetFetchResponseGroupTopic()
		topic.Topic, topic.TopicID = t.Topic, t.TopicID
		for _, p := range t.Partitions {
			o, committed := offsets[Partition{t.Topic, p}]
			if committed && otherTopic(o, t.TopicID) {
				committed = false
			}
			topic.Partitions = append(topic.Partitions, fetched(p, o, committed))
		}
		out.Topics = append(out.Topics, topic)
	}
	resp.Groups = []kmsg.OffsetFetchResponseGroup{out}
	s.reply(c, resp)
}

// otherTopic reports whether an offset belongs to a different topic with the same name. id is the current topic id, or
// zero if the broker knows no topic with that name.
func otherTopic(o Offset, id [16]byte) bool {
	return o.TopicID != [16]byte{} && o.TopicID != id
}

func fetched(number int32, o Offset, committed bool) kmsg.OffsetFetchResponseGroupTopicPartition {
	p := kmsg.NewOffsetFetchResponseGroupTopicPartition()
	p.Partition, p.Offset, p.LeaderEpoch, p.Metadata = number, -1, -1, kmsg.StringPtr("")
	if committed {
		p.Offset, p.LeaderEpoch, p.Metadata = o.Offset, o.LeaderEpoch, kmsg.StringPtr(o.Metadata)
	}
	return p
}

// allOffsets returns all offsets, sorted by topic and partition. It includes the topic id of each commit, so that the
// caller can filter out deleted topics.
func allOffsets(offsets map[Partition]Offset) []kmsg.OffsetFetchResponseGroupTopic {
	topics := []kmsg.OffsetFetchResponseGroupTopic{}
	for _, p := range sorted(maps.Keys(offsets)) {
		o := offsets[p]
		if n := len(topics); n == 0 || topics[n-1].Topic != p.Topic || topics[n-1].TopicID != o.TopicID {
			t := kmsg.NewOffsetFetchResponseGroupTopic()
			t.Topic, t.TopicID = p.Topic, o.TopicID
			topics = append(topics, t)
		}
		t := &topics[len(topics)-1]
		t.Partitions = append(t.Partitions, fetched(p.Number, o, true))
	}
	return topics
}

func sorted(partitions func(yield func(Partition) bool)) []Partition {
	return slices.SortedFunc(partitions, func(a, b Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Number, b.Number))
	})
}

// deleteOffsets handles OffsetDelete (KIP-496). Offsets of subscribed topics cannot be deleted.
func (s *Groups) deleteOffsets(c *Call, req *kmsg.OffsetDeleteRequest) {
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
		if g.phase != empty {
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

// has reports whether the partition has a committed offset or a write in flight.
func (g *group) has(p Partition) bool {
	_, committed := g.offsets[p]
	return committed || g.committing[p] > 0
}

// writeTombstones deletes the offsets of partitions, and also the group record if whole is set. done runs immediately
// if there is nothing to delete.
func (s *Groups) writeTombstones(g *group, partitions []Partition, whole bool, done func(*kerr.Error)) {
	var records []Record
	for _, p := range partitions {
		records = append(records, offsetRecord(g.id, p, nil))
	}
	if whole && g.recorded {
		records = append(records, groupTombstone(g.id))
	}
	if len(records) == 0 {
		done(nil)
		return
	}
	s.writeOffsets(g, records, partitions, done)
}

// delete handles DeleteGroups for one group.
func (s *Groups) delete(c *Call, req *kmsg.DeleteGroupsRequest) {
	g := s.groups[req.Groups[0]]
	switch {
	case g == nil:
		s.refuse(c, kerr.GroupIDNotFound)
		return
	case g.phase != empty || len(g.members) > 0:
		s.refuse(c, kerr.NonEmptyGroup)
		return
	}
	partitions := maps.Clone(g.offsets)
	for p := range g.committing {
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

// expireOffsets deletes expired offsets, and empty groups that have no offsets left (KIP-211).
func (s *Groups) expireOffsets() {
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[id]
		var old []Partition
		for _, p := range sorted(maps.Keys(g.offsets)) {
			if g.committing[p] == 0 && s.expired(g, p) {
				old = append(old, p)
			}
		}
		over := g.phase == empty && len(old) == len(g.offsets) && g.writes == 0
		if len(old) > 0 || over && g.recorded {
			s.writeTombstones(g, old, over, func(*kerr.Error) {}) // the next check retries a failure
		}
	}
}

// expired reports whether an offset has exceeded its retention. For an empty group, retention counts from when the last
// member left. For standalone consumers and unsubscribed topics, it counts from the commit.
func (s *Groups) expired(g *group, p Partition) bool {
	o := g.offsets[p]
	since := o.CommittedMs
	switch {
	case g.protocolType == "":
	case g.phase == empty:
		since = max(since, g.since.UnixMilli())
	default:
		if subscribed, known := g.subscribes(p.Topic); subscribed || !known {
			return false
		}
	}
	if o.ExpiresMs >= 0 {
		return s.now.UnixMilli() >= o.ExpiresMs
	}
	return s.now.UnixMilli()-since >= s.limits.OffsetRetention.Milliseconds()
}
