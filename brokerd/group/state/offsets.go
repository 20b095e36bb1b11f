package state

import (
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// fetch handles OffsetFetch for one group, in the format of version 9. A partition without a committed offset gets
// offset -1 and no error. With RequireStable, a partition gets UNSTABLE_OFFSET_COMMIT while a transaction can still
// change its offset (KIP-447).
func (s *Groups) fetch(c *machine.Call, req *kmsg.OffsetFetchRequest) {
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	requested := req.Groups[0]
	out := kmsg.NewOffsetFetchResponseGroup()
	out.Group, out.Topics = requested.Group, []kmsg.OffsetFetchResponseGroupTopic{}
	offsets := map[Partition]Offset{}
	g := s.groups[requested.Group]
	if g != nil {
		offsets = g.offsets
	}
	if g != nil && g.consumer != nil {
		if refusal := g.consumer.CheckFetch(requested.MemberID, requested.MemberEpoch); refusal != nil {
			s.refuse(c, refusal)
			return
		}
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
	if g != nil && req.RequireStable {
		g.hideUnstable(out.Topics)
	}
	resp.Groups = []kmsg.OffsetFetchResponseGroup{out}
	s.reply(c, resp)
}

// hideUnstable replaces the offsets that a transaction can still change with an error. A write in flight counts: its
// member may have lost the partition since, and the transaction can still commit.
func (g *group) hideUnstable(topics []kmsg.OffsetFetchResponseGroupTopic) {
	for _, t := range topics {
		for i, answer := range t.Partitions {
			if p := (Partition{t.Topic, answer.Partition}); len(g.undecided[p]) > 0 || g.committing[p].transactional > 0 {
				t.Partitions[i] = fetched(p.Number, Offset{}, false)
				t.Partitions[i].ErrorCode = kerr.UnstableOffsetCommit.Code
			}
		}
	}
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

// expireOffsets deletes expired offsets, and empty groups that have no offsets left (KIP-211).
func (s *Groups) expireOffsets() {
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[id]
		var old []Partition
		for _, p := range sorted(maps.Keys(g.offsets)) {
			if !g.changing(p) && s.expired(g, p) {
				old = append(old, p)
			}
		}
		over := g.isEmpty() && len(old) == len(g.offsets) && len(g.undecided)+g.writes == 0
		if len(old) > 0 || over && (g.recorded || g.consumer != nil) {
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
	case g.consumer != nil && g.isEmpty():
		since = max(since, g.consumer.EmptySince().UnixMilli())
	case g.consumer == nil && g.protocolType == "":
	case g.isEmpty():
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
