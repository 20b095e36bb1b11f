package state

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

const (
	// protocolBytesMax bounds the protocol names and metadata of one member. The whole group is stored as one record,
	// which by default may have 16 MiB.
	protocolBytesMax = 1 << 20
	// memberOverhead estimates the structs and map entries of a member. It includes one group, because each member can
	// create its own.
	memberOverhead = 1 << 10
	// protocolOverhead approximates the struct that holds one protocol.
	protocolOverhead = 48
)

// Budget accounts for the memory of group members. All partitions of a broker share one
// (docs/internals/design/limits.md#groups).
type Budget = consumer.Budget

// Owner is the group and the client host that a Budget charges.
type Owner = consumer.Owner

func (g *group) owner(host string) Owner { return Owner{Group: g.id, Host: host} }

// pendingMember is a client that has received a member id and has not joined with it yet (KIP-394).
type pendingMember struct {
	host   string
	expiry time.Time
}

func protocolBytes(protocols []kmsg.JoinGroupRequestProtocol) int {
	size := 0
	for _, p := range protocols {
		size += protocolOverhead + len(p.Name) + len(p.Metadata)
	}
	return size
}

// checkJoinBudget rejects a JoinGroup that needs too much memory. g is nil if the group does not exist. A member that
// does not grow always passes, so existing groups can rebalance while the budget is exhausted.
func (s *Groups) checkJoinBudget(g *group, c *machine.Call, req *kmsg.JoinGroupRequest) *kerr.Error {
	growth := protocolBytes(req.Protocols) + len(c.ClientID)
	id := req.MemberID
	if g != nil && id == "" && req.InstanceID != nil {
		id = g.static[*req.InstanceID] // a restarted static member replaces its old entry
	}
	if g != nil && g.members[id] != nil {
		m := g.members[id]
		growth -= protocolBytes(m.protocols) + len(m.clientID)
	} else {
		// The member id repeats the client id.
		growth += memberOverhead + len(req.Group) + len(req.ProtocolType) + len(c.ClientID)
	}
	if growth > 0 && !s.budget.Allows(Owner{Group: req.Group, Host: c.Host}, growth) {
		return kerr.CoordinatorNotAvailable // clients retry
	}
	return nil
}

// allowsAssignments reports whether the budget has space for the assignments that the group leader sent.
func (s *Groups) allowsAssignments(g *group, assignments map[string][]byte) bool {
	growth := 0
	for id, m := range g.members {
		growth += len(assignments[id]) - len(m.assignment)
	}
	return growth <= 0 || s.budget.Allows(g.owner(g.members[g.leader].host), growth)
}

// usage returns the bytes that the group's members hold, by host.
func (g *group) usage() map[string]int {
	usage := map[string]int{}
	fixed := memberOverhead + len(g.id) + len(g.protocolType)
	for id, m := range g.members {
		usage[m.host] += fixed + len(id) + len(m.clientID) + protocolBytes(m.protocols) + len(m.assignment)
	}
	for id, p := range g.pending {
		usage[p.host] += fixed + len(id)
	}
	return usage
}

// account updates the budget after the members of a group changed. It recounts the group instead of tracking each
// change, so that errors cannot accumulate. g may be nil.
func (s *Groups) account(g *group) {
	if g != nil {
		s.charge(g, g.usage())
	}
}

// charge replaces the usage that the budget has recorded for a group.
func (s *Groups) charge(g *group, usage map[string]int) {
	for host, bytes := range usage {
		if change := bytes - g.charged[host]; change != 0 {
			s.budget.Add(g.owner(host), change)
		}
	}
	for host, bytes := range g.charged {
		if usage[host] == 0 {
			s.budget.Add(g.owner(host), -bytes)
		}
	}
	g.charged = usage
}

// Release returns all memory to the budget. The groups must not be used afterwards.
func (s *Groups) Release() {
	for _, g := range s.groups {
		s.charge(g, nil)
		s.release(g, g.decided...)
		s.release(g, g.waiting...)
		if g.consumer != nil {
			g.consumer.Release(s.env())
		}
	}
	for _, t := range s.transactions {
		s.releasePending(t)
	}
}
