// Package assignor distributes the partitions of topics over the members of a consumer group (KIP-848).
//
// Assignors are pure functions. Their result depends on the order of the members, and on nothing else but the input.
package assignor

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// Partition identifies a partition by topic id.
type Partition struct {
	Topic  [16]byte
	Number int32
}

// Compare orders partitions by topic id, and then by number.
func Compare(a, b Partition) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Number, b.Number))
}

// Topic is a topic with its partition count.
type Topic struct {
	ID         [16]byte
	Partitions int32
}

// Member is a member of the group.
type Member struct {
	// Subscription is an index into Group.Subscriptions.
	Subscription int
	// Previous is the member's previous assignment, sorted. It may have partitions that no longer exist, or that
	// another member has too.
	Previous []Partition
}

// Group is the input of an assignor.
type Group struct {
	// Subscriptions lists the distinct subscriptions, each without duplicates. Members share them, so that the input of
	// a usual group has the size members + topics, and not members x topics.
	Subscriptions [][]Topic
	Members       []Member
}

// Assignor returns the sorted partitions of each member. Every partition of a subscribed topic goes to exactly one
// member that subscribes to it.
type Assignor func(Group) [][]Partition

// Named returns the assignor that clients select with group.remote.assignor, or nil.
func Named(name string) Assignor {
	switch name {
	case "uniform":
		return Uniform
	case "range":
		return Range
	}
	return nil
}

// pool is a set of topics that have the same subscribers. If all members have the same subscription, there is one pool.
type pool struct {
	// topics is sorted by id. members holds ascending indexes into Group.Members.
	topics  []Topic
	members []int
}

// pools divides the subscribed topics into pools. The pools with the fewest members come first.
func (g Group) pools() []*pool {
	users := make([][]int, len(g.Subscriptions))
	for i, m := range g.Members {
		users[m.Subscription] = append(users[m.Subscription], i)
	}
	var topics []Topic
	subscriptions := map[Topic][]byte{} // the indexes of a topic's subscriptions, four bytes each
	for i, subscription := range g.Subscriptions {
		if len(users[i]) == 0 {
			continue
		}
		for _, t := range subscription {
			if subscriptions[t] == nil {
				topics = append(topics, t)
			}
			subscriptions[t] = binary.BigEndian.AppendUint32(subscriptions[t], uint32(i))
		}
	}
	slices.SortFunc(topics, func(a, b Topic) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	var pools []*pool
	byKey := map[string]*pool{}
	for _, t := range topics {
		p := byKey[string(subscriptions[t])]
		if p == nil {
			p = &pool{}
			for i := range slices.Chunk(subscriptions[t], 4) {
				p.members = append(p.members, users[binary.BigEndian.Uint32(i)]...)
			}
			slices.Sort(p.members)
			byKey[string(subscriptions[t])], pools = p, append(pools, p)
		}
		p.topics = append(p.topics, t)
	}
	slices.SortStableFunc(pools, func(a, b *pool) int { return cmp.Compare(len(a.members), len(b.members)) })
	return pools
}

func sortEach(assignments [][]Partition) [][]Partition {
	for _, partitions := range assignments {
		slices.SortFunc(partitions, Compare)
	}
	return assignments
}
