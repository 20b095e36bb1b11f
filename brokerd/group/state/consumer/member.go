package consumer

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/assignor"
)

// Special member epochs of a heartbeat.
const (
	joinEpoch  = 0
	leaveEpoch = -1
	// awayEpoch keeps a static member's place while it restarts. It is also the epoch of such a member.
	awayEpoch = -2
)

// member holds the three records of a member. It exists while any of them does. The records are never modified: a
// change replaces one. A missing record is the constant noProfile, noTarget or noAssignment.
type member struct {
	id string
	*profile
	*target
	*assignment
}

var (
	noProfile    = &profile{}
	noTarget     = &target{}
	noAssignment = &assignment{}
)

// profile is what a member has said about itself.
type profile struct {
	// instance is empty for a dynamic member.
	instance, rack, clientID, host string
	// topics is sorted and has no duplicates. regex is empty if the member has no regular expression.
	topics []string
	regex  string
	// subscription is a hash of topics and regex. It finds equal subscriptions without comparing them.
	subscription     [sha256.Size]byte
	rebalanceTimeout time.Duration
	// preferred is the name of the assignor that the member asks for, or empty.
	preferred string
	// protocols is empty, except for a classic member. Such a member also chooses its session timeout.
	protocols []kmsg.JoinGroupRequestProtocol
	session   time.Duration
}

func (p *profile) isClassic() bool { return len(p.protocols) > 0 }

// subscribe sets the subscription. It sorts topics in place.
func (p *profile) subscribe(topics []string, regex string) {
	slices.Sort(topics)
	p.topics, p.regex = slices.Compact(topics), regex
	p.subscription = sha256.Sum256(appendStrings(kbin.AppendCompactString(nil, regex), p.topics))
}

func (p *profile) equal(q *profile) bool {
	return p.instance == q.instance && p.rack == q.rack && p.clientID == q.clientID && p.host == q.host &&
		p.subscription == q.subscription && p.rebalanceTimeout == q.rebalanceTimeout && p.preferred == q.preferred &&
		p.session == q.session && slices.EqualFunc(p.protocols, q.protocols, func(a, b kmsg.JoinGroupRequestProtocol) bool {
		return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
	})
}

// target is a member's part of the target assignment.
type target struct {
	// wanted is sorted.
	wanted []assignor.Partition
}

// assignment is what a member owns.
type assignment struct {
	// epoch is the member epoch. previousEpoch is the one before the last change, whose response may have been lost.
	epoch, previousEpoch int32
	// assigned lists the partitions that the member may consume. revoking lists those that it must give up before it can
	// take the target epoch. Both are sorted.
	assigned, revoking []grant
	// incomplete is set if the member waits for partitions that other members still own.
	incomplete bool
}

func (a *assignment) isSettled(targetEpoch int32) bool {
	return a.epoch == targetEpoch && len(a.revoking) == 0 && !a.incomplete
}

// grant is a partition that a member owns.
type grant struct {
	assignor.Partition
	// since is the member epoch in which the member got the partition (KIP-1251).
	since int32
}

func compareGrants(a, b grant) int { return assignor.Compare(a.Partition, b.Partition) }

// findGrant looks up a partition in a sorted list.
func findGrant(grants []grant, p assignor.Partition) (grant, bool) {
	i, found := slices.BinarySearchFunc(grants, grant{Partition: p}, compareGrants)
	if !found {
		return grant{}, false
	}
	return grants[i], true
}

// partitionsOf returns the sorted partitions of several lists.
func partitionsOf(lists ...[]grant) []assignor.Partition {
	var partitions []assignor.Partition
	for _, list := range lists {
		for _, g := range list {
			partitions = append(partitions, g.Partition)
		}
	}
	slices.SortFunc(partitions, assignor.Compare)
	return partitions
}

// topicPartitions lists some partitions of one topic, as requests and records do.
type topicPartitions struct {
	id      [16]byte
	numbers []int32
}

// byTopic groups sorted partitions by topic.
func byTopic(partitions []assignor.Partition) []topicPartitions {
	var topics []topicPartitions
	for i, p := range partitions {
		if i == 0 || p.Topic != partitions[i-1].Topic {
			topics = append(topics, topicPartitions{id: p.Topic})
		}
		t := &topics[len(topics)-1]
		t.numbers = append(t.numbers, p.Number)
	}
	return topics
}

func millis(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }

// text converts a null string to an empty one.
func text(nullable *string) string {
	if nullable == nil {
		return ""
	}
	return *nullable
}

// nullable converts an empty string to null.
func nullable(text string) *string {
	if text == "" {
		return nil
	}
	return &text
}
