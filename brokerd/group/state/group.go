package state

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// phase is the state of a group, by the name that Kafka's clients know.
type phase string

const (
	empty               phase = "Empty"
	preparingRebalance  phase = "PreparingRebalance"
	completingRebalance phase = "CompletingRebalance"
	stable              phase = "Stable"
	// dead is said of groups that there are not.
	dead phase = "Dead"
)

// consumerType is the protocol type of consumers; Kafka Connect and others have theirs.
const consumerType = "consumer"

// group is one group. Its offsets, and recorded, change only in fold.
type group struct {
	id    string
	phase phase
	// since is when the phase began.
	since time.Time
	// generation counts the times that partitions were shared out.
	generation int32
	// protocolType is "" until somebody joined; protocol is the assignor of the generation, "" while there are no members.
	protocolType, protocol string
	// leader is the member that assigns. Invariant: a member, or "" if there are none.
	leader  string
	members map[string]*member
	// static are the ids of static members by their instance id (KIP-345). Invariant: members.
	static map[string]string
	// pending are ids that were given out and not yet used, with the time at which they expire (KIP-394).
	pending map[string]pendingMember
	// charged is the usage that the budget has recorded for this group, by host.
	charged map[string]int
	// joined numbers members, so that they have an order.
	joined int64

	// initial says that the rebalance began with an empty group. It then lasts until joinBy whoever has joined, and is
	// extended, by joinLeft at most, while newcomers arrive (KIP-134).
	initial, newcomer bool
	joinLeft          time.Duration
	// joinBy ends PreparingRebalance.
	joinBy time.Time
	// syncBy is when members that have not asked for their assignment are taken for gone; zero when all have.
	syncBy time.Time

	offsets map[Partition]Offset
	// committing counts the writes under way for a partition's offset.
	committing map[Partition]int
	// writes counts all writes under way.
	writes int
	// recorded says that the log has a record of the group beside its offsets.
	recorded bool

	// wake is when the group is looked at next; alarm is its place in the heap of alarms, -1 for none.
	wake  time.Time
	alarm int
}

func newGroup(id string, now time.Time) *group {
	return &group{
		id: id, phase: empty, since: now, alarm: -1, members: map[string]*member{}, static: map[string]string{}, pending: map[string]pendingMember{},
		offsets: map[Partition]Offset{}, committing: map[Partition]int{},
	}
}

// member is one member. At most one of joining and syncing is set.
type member struct {
	id, instance     string // instance is "" for a dynamic member
	clientID, host   string
	session          time.Duration
	rebalanceTimeout time.Duration
	protocols        []kmsg.JoinGroupRequestProtocol
	assignment       []byte
	number           int64
	// fresh says that the client has not heard yet that it is a member.
	fresh bool
	// deadline is when the member is taken for gone unless it is heard.
	deadline time.Time
	// joining and syncing are parked requests.
	joining, syncing *Call
	// unsynced says that the member has not asked for its assignment in this generation.
	unsynced bool
}

// isParked tells whether the member waits for us, which is as good as a heartbeat.
func (m *member) isParked() bool { return !m.fresh && (m.joining != nil || m.syncing != nil) }

// metadataFor returns what the member says beside a protocol.
func (m *member) metadataFor(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

// hasProtocols tells whether a member offers exactly this.
func (m *member) hasProtocols(protocols []kmsg.JoinGroupRequestProtocol) bool {
	return slices.EqualFunc(m.protocols, protocols, func(a, b kmsg.JoinGroupRequestProtocol) bool {
		return a.Name == b.Name && string(a.Metadata) == string(b.Metadata)
	})
}

// inOrder lists the members in the order in which they joined.
func (g *group) inOrder() []*member {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *member) int { return cmp.Compare(a.number, b.number) })
}

// find returns a member that is who it says it is.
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

// enter begins a phase.
func (g *group) enter(p phase, now time.Time) { g.phase, g.since = p, now }

// add makes somebody a member.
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

// remove ends a membership. The next oldest member leads if the leader is gone.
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

// rebalanceTimeout is that of the slowest member.
func (g *group) rebalanceTimeout() time.Duration {
	longest := time.Duration(0)
	for _, m := range g.members {
		longest = max(longest, m.rebalanceTimeout)
	}
	return longest
}

// allJoined tells whether nobody is missing in a rebalance.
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

// candidates counts how many members offer each protocol.
func (g *group) candidates() map[string]int {
	offered := map[string]int{}
	for _, m := range g.members {
		for _, p := range m.protocols {
			offered[p.Name]++
		}
	}
	return offered
}

// supportsProtocols tells whether somebody can be a member beside those that there are.
func (g *group) supportsProtocols(protocolType string, protocols []kmsg.JoinGroupRequestProtocol) bool {
	if len(g.members) == 0 {
		return protocolType != "" && len(protocols) > 0
	}
	offered := g.candidates()
	return protocolType == g.protocolType && slices.ContainsFunc(protocols, func(p kmsg.JoinGroupRequestProtocol) bool {
		return offered[p.Name] == len(g.members)
	})
}

// selectProtocol chooses the protocol: each member votes for the first of its own that all others have too. Of two with as many
// votes the older member's wins.
func (g *group) selectProtocol() string {
	offered, votes, best := g.candidates(), map[string]int{}, ""
	members := g.inOrder()
	for _, m := range members {
		if i := slices.IndexFunc(m.protocols, func(p kmsg.JoinGroupRequestProtocol) bool { return offered[p.Name] == len(members) }); i >= 0 {
			votes[m.protocols[i].Name]++
		}
	}
	for _, m := range members {
		for _, p := range m.protocols {
			if votes[p.Name] > votes[best] {
				best = p.Name
			}
		}
	}
	return best
}

// nextDeadline is when something in the group is due.
func (g *group) nextDeadline() (at time.Time, ok bool) {
	consider := func(t time.Time) {
		if !t.IsZero() && (!ok || t.Before(at)) {
			at, ok = t, true
		}
	}
	for _, m := range g.members {
		if !m.isParked() {
			consider(m.deadline)
		}
	}
	for _, p := range g.pending {
		consider(p.expiry)
	}
	if g.phase == preparingRebalance {
		consider(g.joinBy)
	}
	consider(g.syncBy)
	return at, ok
}

// subscribes tells whether a member of the generation reads a topic. Known is false when that cannot be said: for other groups than
// those of consumers, and while they are sharing out.
func (g *group) subscribes(topic string) (subscribed, known bool) {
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
