package consumer

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/assignor"
	"github.com/skiffmq/skiff/fsm"
)

// The member types of ConsumerGroupDescribe (KIP-1099).
const (
	classicMemberType  = 0
	consumerMemberType = 1
)

// State returns Kafka's name for the state of the group.
func (g *Group) State() string {
	switch {
	case g.IsEmpty():
		return "Empty"
	case g.targetEpoch.number < g.epoch.number:
		return "Assigning"
	}
	for _, m := range g.members {
		if !m.isSettled(g.targetEpoch.number) {
			return "Reconciling"
		}
	}
	return "Stable"
}

// Describe returns the group for ConsumerGroupDescribe. Members that are behind come last. As in Kafka, an assignment
// includes the partitions that are being revoked.
func (g *Group) Describe(env Env) kmsg.ConsumerGroupDescribeResponseGroup {
	out := kmsg.NewConsumerGroupDescribeResponseGroup()
	out.Group, out.State, out.AssignorName = g.id, g.State(), g.assignor(env.Config)
	out.Epoch, out.AssignmentEpoch = g.epoch.number, g.targetEpoch.number
	members := g.inOrder()
	slices.SortStableFunc(members, func(a, b *member) int { return cmp.Compare(b.epoch, a.epoch) })
	for _, m := range members {
		entry := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: m.id, InstanceID: nullable(m.instance), RackID: nullable(m.rack), MemberEpoch: m.epoch, ClientID: m.clientID,
			ClientHost: m.host, SubscribedTopics: m.topics, SubscribedTopicRegex: &m.regex, MemberType: consumerMemberType,
			Assignment: describeAssignment(env.Image, partitionsOf(m.assigned, m.revoking)), TargetAssignment: describeAssignment(env.Image, m.wanted),
		}
		if m.isClassic() {
			entry.MemberType = classicMemberType
		}
		out.Members = append(out.Members, entry)
	}
	return out
}

// describeAssignment leaves out deleted topics.
func describeAssignment(img *fsm.Image, partitions []assignor.Partition) kmsg.Assignment {
	var out kmsg.Assignment
	for _, t := range byTopic(partitions) {
		if topic, exists := img.Topic(t.id); exists {
			out.TopicPartitions = append(out.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: t.id, Topic: topic.Name(), Partitions: t.numbers})
		}
	}
	return out
}
