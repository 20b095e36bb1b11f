package state

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// phase is the state of a group. The values are the names used in Kafka's protocol.
type phase string

const (
	empty               phase = "Empty"
	preparingRebalance  phase = "PreparingRebalance"
	completingRebalance phase = "CompletingRebalance"
	stable              phase = "Stable"
	// dead is reported for a group that does not exist.
	dead phase = "Dead"
)

// consumerType is the protocol type of consumers. Kafka Connect, for example, uses another.
// It is also the group type of KIP-848.
const consumerType = consumer.ProtocolType

// group is the state of one group. The fields offsets and recorded change only when a committed record or marker
// is applied.
type group struct {
	id string
	// consumer holds the members of a KIP-848 group, and is nil for a classic group. While it is set, the classic fields
	// from phase to syncBy describe an empty group.
	consumer *consumer.Group
	decisions

	phase phase
	// since is when the phase began.
	since time.Time
	// generation increases with each rebalance.
	generation int32
	// protocolType is empty until the first member joins. protocol is the assignor of this generation, and is empty if
	// there are no members.
	protocolType, protocol string
	// leader is the member that computes the assignment. Invariant: it is in members, or both are empty.
	leader  string
	members map[string]*member
	// static maps instance ids to member ids (KIP-345). Invariant: every value is in members.
	static map[string]string
	// pending holds the member ids that were issued but not used yet (KIP-394).
	pending map[string]pendingMember
	// charged is the usage that the budget has recorded for this group, by host.
	charged map[string]int
	// joined counts the members ever added. It provides member.number.
	joined int64

	// initial is set if the rebalance began with an empty group. Such a rebalance always waits until joinBy (KIP-134).
	// newcomer is set if a member joined during that wait, which extends it. joinLeft is the time left for extensions.
	initial, newcomer bool
	joinLeft          time.Duration
	// joinBy is the deadline of PreparingRebalance.
	joinBy time.Time
	// reportAt is the time of the next call of Groups.Waiting, or zero.
	reportAt time.Time
	// syncBy is the deadline for SyncGroup; members that miss it are removed. It is zero once all members have synced.
	syncBy time.Time

	offsets map[Partition]Offset
	// committing counts the offset writes in flight, by partition.
	committing map[Partition]inFlight
	// undecided lists the open transactions that have a pending offset for a partition.
	undecided map[Partition][]*transaction
	// writes counts all writes in flight.
	writes int
	// recorded is set if the log has a group metadata record for this group.
	recorded bool

	// Timer schedules the next timeout check.
	machine.Timer
}

func newGroup(id string, now time.Time) *group {
	return &group{
		id: id, phase: empty, since: now, members: map[string]*member{},
		static: map[string]string{}, pending: map[string]pendingMember{},
		offsets: map[Partition]Offset{}, committing: map[Partition]inFlight{},
	}
}

// member is a group member. At most one of joining and syncing is set.
type member struct {
	id, instance     string // instance is "" for a dynamic member
	clientID, host   string
	session          time.Duration
	rebalanceTimeout time.Duration
	protocols        []kmsg.JoinGroupRequestProtocol
	assignment       []byte
	number           int64
	// fresh is set until the member's first JoinGroup completes.
	fresh bool
	// deadline is when the session expires.
	deadline time.Time
	// joining and syncing are the member's parked JoinGroup and SyncGroup, which await a response.
	joining, syncing *machine.Call
	// unsynced is set if the member has not sent SyncGroup in this generation.
	unsynced bool
}

// isParked reports whether an established member is waiting for a response. Its session cannot expire meanwhile.
func (m *member) isParked() bool { return !m.fresh && (m.joining != nil || m.syncing != nil) }

// metadataFor returns the member's metadata for a protocol.
func (m *member) metadataFor(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

// hasProtocols reports whether the member has exactly these protocols and metadata.
func (m *member) hasProtocols(protocols []kmsg.JoinGroupRequestProtocol) bool {
	return slices.EqualFunc(m.protocols, protocols, func(a, b kmsg.JoinGroupRequestProtocol) bool {
		return a.Name == b.Name && string(a.Metadata) == string(b.Metadata)
	})
}

// inOrder lists the members in the order in which they joined.
func (g *group) inOrder() []*member {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *member) int { return cmp.Compare(a.number, b.number) })
}

// find looks up a member. If an instance id is given, it must belong to that member id.
func (g *group) find(id string, instance *string) (*member, *kerr.Error) {
	if instance != nil {
		known, ok := g.static[*instance]
		if !ok {
			return nil, kerr.UnknownMemberID
		}
		if known != id {
			return nil, kerr.FencedInstanceID
		}
	}
	m, ok := g.members[id]
	if !ok {
		return nil, kerr.UnknownMemberID
	}
	return m, nil
}

// isEmpty reports whether the group has no members, and none is expected.
func (g *group) isEmpty() bool {
	if g.consumer != nil {
		return g.consumer.IsEmpty()
	}
	return g.phase == empty
}

// isUnused reports whether the group has no members, records, waiting calls, jobs or writes in flight.
func (g *group) isUnused() bool {
	return len(g.members)+len(g.pending)+len(g.offsets)+len(g.undecided)+len(g.waiting)+g.writes == 0 &&
		!g.recorded && g.consumer == nil && !g.resolving
}

func (g *group) enter(p phase, now time.Time) { g.phase, g.since = p, now }

// add adds a member. The first member becomes the leader.
func (g *group) add(m *member) {
	if len(g.members) == 0 {
		g.leader = m.id
	}
	g.joined++
	m.number = g.joined
	g.members[m.id] = m
	if m.instance != "" {
		g.static[m.instance] = m.id
	}
}

// remove removes a member. If it was the leader, the oldest remaining member takes over.
func (g *group) remove(m *member) {
	delete(g.members, m.id)
	if m.instance != "" && g.static[m.instance] == m.id {
		delete(g.static, m.instance)
	}
	if g.leader != m.id {
		return
	}
	g.leader = ""
	if rest := g.inOrder(); len(rest) > 0 {
		g.leader = rest[0].id
	}
}

// rebalanceTimeout returns the longest rebalance timeout of all members.
func (g *group) rebalanceTimeout() time.Duration {
	longest := time.Duration(0)
	for _, m := range g.members {
		longest = max(longest, m.rebalanceTimeout)
	}
	return longest
}

// allJoined reports whether every member, including pending ones, has sent JoinGroup.
func (g *group) allJoined() bool {
	if len(g.pending) > 0 {
		return false
	}
	for _, m := range g.members {
		if m.joining == nil {
			return false
		}
	}
	return true
}

// subscribes reports whether any member subscribes to a topic. known is false during a classic rebalance, until a
// regular expression is resolved, and if the members do not use the consumer protocol.
func (g *group) subscribes(topic string) (subscribed, known bool) {
	if g.consumer != nil {
		return g.consumer.Subscribes(topic), g.consumer.IsResolved()
	}
	if g.protocolType != consumerType || g.phase != stable && g.phase != empty {
		return true, false
	}
	for _, m := range g.members {
		var subscription kmsg.ConsumerMemberMetadata
		if err := subscription.ReadFrom(m.metadataFor(g.protocol)); err != nil {
			return true, false
		}
		if slices.Contains(subscription.Topics, topic) {
			return true, true
		}
	}
	return false, true
}
