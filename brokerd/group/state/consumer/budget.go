package consumer

import (
	"crypto/sha256"

	"github.com/twmb/franz-go/pkg/kerr"
)

const (
	// profileBytesMax bounds the subscription and the protocols of one member.
	profileBytesMax = 4 << 20
	// keysBytesMax bounds the ids in the record keys of a group. One write can have all of them, for example when the
	// group is converted, and it must fit into a record batch. Only ids of hundreds of bytes reach this limit.
	keysBytesMax = 8 << 20
	// MemberOverhead estimates the structs and map entries of a member. It includes one group, because each member can
	// create its own.
	MemberOverhead = 2 << 10
	// nameOverhead approximates the string header and the index entry of a topic name or a protocol.
	nameOverhead = 48
	// partitionBytes approximates a partition in a target, or in an assignment and the index of owners.
	partitionBytes = 48
	// sharedHost is charged for the resolved regular expressions, which belong to no single member.
	sharedHost = "regular expressions"
)

func namesBytes(names []string) int {
	size := 0
	for _, name := range names {
		size += nameOverhead + len(name)
	}
	return size
}

func (p *profile) bytes() int {
	size := len(p.instance) + len(p.rack) + len(p.clientID) + len(p.regex) + namesBytes(p.topics)
	for _, protocol := range p.protocols {
		size += nameOverhead + len(protocol.Name) + len(protocol.Metadata)
	}
	return size
}

// bytesOf returns the memory that the budget records for a member.
func (g *Group) bytesOf(m *member) int {
	return MemberOverhead + len(g.id) + len(m.id) + m.bytes() +
		partitionBytes*(len(m.wanted)+len(m.assigned)+len(m.revoking))
}

// hasRoomForKeys reports whether the group stays within keysBytesMax with one more member.
// Each member has three records.
func (g *Group) hasRoomForKeys(id string) bool {
	return 3*((len(g.members)+1)*len(g.id)+g.idBytes+len(id)) <= keysBytesMax
}

// checkBudget rejects a member that needs too much memory. A member that does not grow always passes, so existing
// groups keep working while the budget is exhausted.
func (d *Draft) checkBudget(old member, id string, p *profile) *Refusal {
	size := p.bytes()
	if size > profileBytesMax {
		return refuse(kerr.InvalidRequest,
			"the subscription needs %d bytes, and the limit is %d; use a regular expression", size, profileBytesMax)
	}
	growth := size - old.bytes() + len(id) - len(old.id) + d.newPartitionsBytes(p.topics)
	if old.id == "" {
		growth += MemberOverhead + len(d.g.id)
	}
	if growth > 0 && !d.env.Budget.Allows(Owner{d.g.id, p.host}, growth) {
		return refuse(kerr.CoordinatorNotAvailable, "group members use too much of the broker's memory; retry later")
	}
	return nil
}

// hasRoomForTarget reports whether the budget allows a new target. A subscription is checked too, but its partitions
// count only once they are in a target.
//
// A group that at most doubles always passes. So if up to half of the partitions lose their owner, the other members
// take them over also while the budget is exhausted. Beyond that the group waits for memory.
func (d *Draft) hasRoomForTarget(host string) bool {
	g := d.g
	held, needed := 0, 0
	for name := range g.topics {
		needed += d.topicBytes(name)
	}
	// The assignor's input repeats the topics of a regular expression for each list of names that it is combined with.
	combined := map[[sha256.Size]byte]bool{}
	for _, m := range g.members {
		held += MemberOverhead + 2*partitionBytes*len(m.wanted)
		needed += MemberOverhead
		if len(m.topics) > 0 && m.regex != "" && !combined[m.subscription] {
			combined[m.subscription] = true
			needed += partitionBytes * len(g.matches(m.regex))
		}
	}
	return needed <= 2*held || d.env.Budget.Allows(Owner{d.g.id, host}, needed-held)
}

// newPartitionsBytes estimates the memory for assigning those of the topics that the group does not have yet.
func (d *Draft) newPartitionsBytes(topics []string) int {
	size := 0
	for _, name := range topics {
		if !d.g.Subscribes(name) {
			size += d.topicBytes(name)
		}
	}
	return size
}

// topicBytes estimates the memory of a topic's partitions in the targets and the assignments.
func (d *Draft) topicBytes(name string) int {
	t, exists := d.env.Image.TopicByName(name)
	if !exists {
		return 0
	}
	return 2 * partitionBytes * int(t.NumPartitions())
}
