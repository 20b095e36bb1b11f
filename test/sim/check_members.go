package main

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/fsm"
)

// memberChecker checks I30 and I31. It asks the coordinator to describe membersGroup after each load and each round.
type memberChecker struct {
	clients []*member
	// group is the last description by the coordinator with the highest leader epoch.
	group       kmsg.ConsumerGroupDescribeResponseGroup
	leaderEpoch int32
}

// has reports whether the coordinator still counts a client as a member.
func (c *memberChecker) has(m *member) bool {
	return slices.ContainsFunc(c.group.Members, func(d kmsg.ConsumerGroupDescribeResponseGroupMember) bool { return d.MemberID == m.id })
}

// checkMembers checks the state of membersGroup, if this is its coordinator.
func (c *coordinator) checkMembers() {
	if c.h.topic != fsm.OffsetsTopic || c.h.id.Partition != group.PartitionOf(membersGroup, internalPartitions) {
		return
	}
	c.submit(&kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: []string{membersGroup}},
		0, func(resp kmsg.Response, _ error) {
			if described, ok := resp.(*kmsg.ConsumerGroupDescribeResponse); ok {
				c.h.b.s.txns.described(c, described.Groups[0])
			}
		})
}

func (c *txnChecker) described(by *coordinator, g kmsg.ConsumerGroupDescribeResponseGroup) {
	if by.driver.LeaderEpoch >= c.members.leaderEpoch {
		c.members.group, c.members.leaderEpoch = g, by.driver.LeaderEpoch
	}
	owners := map[fsm.PartitionID]string{}
	for _, m := range g.Members {
		if m.MemberEpoch > g.AssignmentEpoch || g.AssignmentEpoch > g.Epoch {
			c.fail(31, "%s has member %s in epoch %d, target epoch %d and group epoch %d",
				by.h, m.MemberID, m.MemberEpoch, g.AssignmentEpoch, g.Epoch)
		}
		for _, t := range m.Assignment.TopicPartitions {
			for _, number := range t.Partitions {
				id := fsm.PartitionID{Topic: t.TopicID, Partition: number}
				if other, taken := owners[id]; taken {
					c.fail(30, "%s has assigned %s to both %s and %s", by.h, c.s.check.name(id), other, m.MemberID)
				}
				owners[id] = m.MemberID
			}
		}
	}
}

// assigned checks a partition that a member begins to consume. Another client may still consume it only if one of the
// two has been removed from the group and has not noticed yet, or if the topic is deleted.
func (c *txnChecker) assigned(m *member, id fsm.PartitionID) {
	c.s.tracef("%s gets %s in epoch %d", m.id, c.s.check.name(id), m.epoch)
	c.s.stats.assignments++
	for _, other := range c.members.clients {
		if slices.Contains(other.owned, id) && c.members.has(m) && c.members.has(other) && c.s.check.parts[id] != nil {
			c.fail(30, "%s received %s, which %s has not revoked", m.id, c.s.check.name(id), other.id)
		}
	}
}

// auditMembers checks at the end that all epochs are equal, and that each subscribed partition has one consumer.
func (c *txnChecker) auditMembers() {
	if _, exists := c.s.check.topics[fsm.OffsetsTopic]; !exists {
		return // the run was too short
	}
	g, clients := c.members.group, c.members.clients
	for _, m := range clients {
		if !c.members.has(m) || m.epoch != g.Epoch || g.State != "Stable" || len(g.Members) != len(clients) {
			c.fail(31, "in the end %s is in epoch %d, and its group is %s in epoch %d with %d members",
				m.id, m.epoch, g.State, g.Epoch, len(g.Members))
		}
	}
	for _, id := range sortedKeys(c.s.check.parts) {
		topic := c.s.check.topicNames[id.Topic]
		wanted := strings.HasPrefix(topic, "data") &&
			slices.ContainsFunc(clients, func(m *member) bool { return m.subscribes(topic) })
		owners := kept(clients, func(m *member) bool { return slices.Contains(m.owned, id) })
		if wanted != (len(owners) == 1) {
			c.fail(31, "in the end %s has %d consumers; subscribed: %t", c.s.check.name(id), len(owners), wanted)
		}
	}
}
