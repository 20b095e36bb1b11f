package consumer

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/assignor"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// Group is one KIP-848 consumer group. It is not safe for concurrent use.
type Group struct {
	id string

	// The records. They change only in set. A missing epoch record is noEpoch or noTargetEpoch.
	epoch       *groupEpoch
	targetEpoch *targetEpoch
	members     map[string]*member
	resolved    map[string]*resolution

	// The indexes, which set derives from the records. static maps instance ids to member ids.
	static map[string]string
	// owners counts the members that own a partition. Invariant I30: the count is 1, unless a classic assignor gave the
	// partition to several members before the group was converted.
	owners counts[assignor.Partition]
	// topics counts the members and the resolved regular expressions that name a topic.
	topics counts[string]
	// regexes, votes and protocols count the members with a regular expression, an assignor and a classic protocol.
	regexes, votes, protocols counts[string]
	classicMembers            int
	// idBytes is the size of all member ids.
	idBytes int
	// unresolved counts the members whose regular expression has no resolution.
	unresolved int32

	// The rest is not in the log. hashed is the hash of the subscribed topics in the image at hashedAt, or at no image if
	// that is -1.
	hashed, hashedAt int64
	// resolvedAt has the metadata offset at which this coordinator last resolved each regular expression.
	resolvedAt map[string]int64
	sessions   map[string]*session
	timers     machine.Timers[*session]
	// unsettled lists the members that Apply has changed since the last Settle.
	unsettled map[string]bool
	// resolvedBytes is the memory of the resolved regular expressions, and charged is the part of it in the budget.
	resolvedBytes, charged int
	// counted is set once the metrics include the group.
	counted bool
}

// groupEpoch is the record of the group epoch.
type groupEpoch struct {
	number int32
	// topicsHash identifies the subscribed topics and their partition counts in this epoch.
	topicsHash int64
}

// targetEpoch is the record of the group epoch for which the target assignment was computed.
type targetEpoch struct {
	number int32
	// timeMs is the Unix time of that computation, or the time when the last member left. It is 0 if unknown.
	timeMs int64
}

// firstEpoch is the epoch of a new group. It is above joinEpoch, so that every member can have it.
const firstEpoch = 1

var (
	noEpoch       = &groupEpoch{number: firstEpoch}
	noTargetEpoch = &targetEpoch{number: firstEpoch}
)

// counts is a multiset.
type counts[K comparable] map[K]int32

// add changes the count of a key, and reports whether the key appeared or disappeared.
func (c counts[K]) add(key K, n int32) bool {
	before := c[key]
	if c[key] = before + n; before+n == 0 {
		delete(c, key)
	}
	return before == 0 || before+n == 0
}

// New returns a group without records.
func New(id string) *Group {
	return &Group{
		id: id, epoch: noEpoch, targetEpoch: noTargetEpoch, members: map[string]*member{}, resolved: map[string]*resolution{},
		static: map[string]string{}, owners: counts[assignor.Partition]{},
		topics: counts[string]{}, regexes: counts[string]{},
		votes: counts[string]{}, protocols: counts[string]{}, hashedAt: -1, resolvedAt: map[string]int64{},
		sessions: map[string]*session{}, unsettled: map[string]bool{},
	}
}

// Apply replays a committed record. Call [Group.Settle] after the last record of a write.
func (g *Group) Apply(r Record) {
	g.set(r.change)
	switch r.kind {
	case profileKey, targetKey, assignmentKey:
		g.unsettled[r.name] = true
	case resolutionKey:
		delete(g.resolvedAt, r.name)
	case epochKey, targetEpochKey:
	}
}

// Loaded ends the replay of the log.
//
// A skipped record can leave a member ahead of its group. Loaded then raises the epochs, so that I31 holds and the next
// heartbeat computes a new target.
func (g *Group) Loaded(env Env) {
	highest, complete := g.targetEpoch.number, true
	clear(g.static) // the tombstone of a replaced member may have come after the record of its successor
	for _, m := range g.inOrder() {
		highest, complete = max(highest, m.epoch), complete && m.profile != noProfile
		if m.instance != "" {
			g.static[m.instance] = m.id
		}
	}
	if !complete || highest > g.targetEpoch.number || highest > g.epoch.number {
		g.targetEpoch = &targetEpoch{number: highest}
		g.epoch = &groupEpoch{number: max(g.epoch.number, min(highest, math.MaxInt32-1)+1)}
	}
	g.Settle(env)
}

// HasRecords reports whether the log has any record of the group.
func (g *Group) HasRecords() bool {
	return g.epoch != noEpoch || g.targetEpoch != noTargetEpoch || len(g.members)+len(g.resolved) > 0
}

// IsEmpty reports whether the group has no members.
func (g *Group) IsEmpty() bool { return len(g.members) == 0 }

// NumMembers returns the number of members.
func (g *Group) NumMembers() int { return len(g.members) }

// EmptySince returns when the last member of an empty group left.
func (g *Group) EmptySince() time.Time { return time.UnixMilli(g.targetEpoch.timeMs) }

// Subscribes reports whether any member subscribes to a topic, by its name or by a regular expression.
func (g *Group) Subscribes(topic string) bool { return g.topics[topic] > 0 }

// IsResolved reports whether the topics of all regular expressions are known.
func (g *Group) IsResolved() bool { return g.unresolved == 0 }

// Tombstones returns the records that delete the group.
func (g *Group) Tombstones() []machine.Record {
	var records []machine.Record
	for _, c := range g.tombstones() {
		records = append(records, c.encode(g.id))
	}
	return records
}

func (g *Group) tombstones() []change {
	var changes []change
	for _, m := range g.inOrder() {
		changes = append(changes, memberTombstones(m.id)...)
	}
	for _, regex := range slices.Sorted(maps.Keys(g.resolved)) {
		changes = append(changes, change{kind: resolutionKey, name: regex})
	}
	return append(changes, change{kind: targetEpochKey}, change{kind: epochKey})
}

func memberTombstones(id string) []change {
	return []change{{kind: assignmentKey, name: id}, {kind: targetKey, name: id}, {kind: profileKey, name: id}}
}

// inOrder lists the static members by instance id, and then the others by member id. So a static member keeps its
// position when it restarts with a new member id.
func (g *Group) inOrder() []*member {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *member) int {
		switch {
		case a.instance != "" && b.instance == "":
			return -1
		case a.instance == "" && b.instance != "":
			return 1
		}
		return cmp.Or(cmp.Compare(a.instance, b.instance), cmp.Compare(a.id, b.id))
	})
}

// set replaces one record and updates the indexes. It returns the change that restores the old record.
func (g *Group) set(c change) (undo change) {
	undo = c
	switch c.kind {
	case epochKey:
		undo.value = swap(&g.epoch, c.value, noEpoch)
	case targetEpochKey:
		undo.value = swap(&g.targetEpoch, c.value, noTargetEpoch)
	case resolutionKey:
		undo.value = g.setResolution(c.name, c.value)
	case profileKey, targetKey, assignmentKey:
		undo.value = g.setMember(c)
	}
	return undo
}

// swap stores v in field and returns the old value. It stores a tombstone, which is nil, as missing.
func swap[T value](field *T, v value, missing T) (old value) {
	if value(*field) != value(missing) {
		old = *field
	}
	*field = missing
	if v != nil {
		*field = v.(T)
	}
	return old
}

func (g *Group) setMember(c change) (old value) {
	m := g.members[c.name]
	if m == nil {
		m = &member{id: c.name, profile: noProfile, target: noTarget, assignment: noAssignment}
		g.members[m.id], g.idBytes = m, g.idBytes+len(m.id)
	}
	switch c.kind { //nolint:exhaustive // set handles the other kinds
	case profileKey:
		g.countProfile(m, -1)
		old = swap(&m.profile, c.value, noProfile)
		g.countProfile(m, 1)
	case targetKey:
		old = swap(&m.target, c.value, noTarget)
	case assignmentKey:
		g.countOwner(m, -1)
		old = swap(&m.assignment, c.value, noAssignment)
		g.countOwner(m, 1)
	}
	if m.profile == noProfile && m.target == noTarget && m.assignment == noAssignment {
		delete(g.members, m.id)
		g.idBytes -= len(m.id)
	}
	return old
}

// countProfile adds a member's profile to the indexes if n is 1, and removes it if n is -1.
func (g *Group) countProfile(m *member, n int32) {
	g.countTopics(m.topics, n)
	if m.regex != "" {
		g.regexes.add(m.regex, n)
		if g.resolved[m.regex] == nil {
			g.unresolved += n
		}
	}
	if m.preferred != "" {
		g.votes.add(m.preferred, n)
	}
	for _, p := range m.protocols {
		g.protocols.add(p.Name, n)
	}
	if m.isClassic() {
		g.classicMembers += int(n)
	}
	switch {
	case m.instance == "":
	case n > 0:
		g.static[m.instance] = m.id
	case g.static[m.instance] == m.id:
		delete(g.static, m.instance)
	}
}

func (g *Group) countTopics(topics []string, n int32) {
	for _, topic := range topics {
		if g.topics.add(topic, n) {
			g.hashedAt = -1
		}
	}
}

func (g *Group) countOwner(m *member, n int32) {
	for _, list := range [][]grant{m.assigned, m.revoking} {
		for _, p := range list {
			g.owners.add(p.Partition, n)
		}
	}
}

func (g *Group) setResolution(regex string, v value) (old value) {
	if r := g.resolved[regex]; r != nil {
		old = r
		g.countTopics(r.topics, -1)
		g.resolvedBytes -= namesBytes(r.topics)
		g.unresolved += g.regexes[regex]
		delete(g.resolved, regex)
	}
	if r, ok := v.(*resolution); ok {
		g.countTopics(r.topics, 1)
		g.resolvedBytes += namesBytes(r.topics)
		g.unresolved -= g.regexes[regex]
		g.resolved[regex] = r
	}
	return old
}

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
			MemberID: m.id, InstanceID: nullable(m.instance),
			RackID: nullable(m.rack), MemberEpoch: m.epoch, ClientID: m.clientID,
			ClientHost: m.host, SubscribedTopics: m.topics, SubscribedTopicRegex: &m.regex, MemberType: consumerMemberType,
			Assignment:       describeAssignment(env.Image, partitionsOf(m.assigned, m.revoking)),
			TargetAssignment: describeAssignment(env.Image, m.wanted),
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
			out.TopicPartitions = append(out.TopicPartitions,
				kmsg.AssignmentTopicPartition{TopicID: t.id, Topic: topic.Name(), Partitions: t.numbers})
		}
	}
	return out
}
