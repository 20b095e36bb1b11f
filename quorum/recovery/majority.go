package recovery

import (
	"cmp"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Member is a member of the old quorum.
type Member struct {
	NodeID    int32
	Directory fsm.UUID
	// Voter is false for a learner.
	Voter bool
	// Addresses holds each known host:port.
	Addresses []string
}

// Log is the part of a Raft log that decides elections.
type Log struct {
	LastTerm, LastIndex uint64
	// Members is the latest configuration, committed or not.
	Members []Member
}

// compareLogs orders logs as an election does (Raft, section 5.4.1). nil comes first.
func compareLogs(a, b *Log) int {
	a, b = cmp.Or(a, &Log{}), cmp.Or(b, &Log{})
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex))
}

func (l *Log) hasVoter(directory fsm.UUID) bool {
	return slices.ContainsFunc(l.Members, func(m Member) bool { return m.Voter && m.Directory == directory })
}

func (l *Log) majority() int {
	voters := 0
	for _, m := range l.Members {
		if m.Voter {
			voters++
		}
	}
	return voters/2 + 1
}

// Survivor is a running node that still has its disk of the old quorum.
type Survivor struct {
	NodeID    int32
	Directory fsm.UUID
	Lineage   fsm.LineageID
	Log       Log
	// Leader is the id of the node's Raft leader, or -1.
	Leader int32
	// Brokers holds the reports that the node has received.
	Brokers []*quorumv1.BrokerPosition
	// NewVoter is true if the node is a voter of the new quorum, and so leaves the old one.
	NewVoter bool
	// Interrupted is true if an earlier recovery has stopped Raft on the node.
	Interrupted bool
	// Faulty is true if the node's image is frozen or has diverged. Such a node votes, but cannot be the controller.
	Faulty bool
}

// Electable returns the ids of survivors that can elect a controller among themselves, or nil if there are none.
//
// Counting disks is not enough. Suppose that node 102 dies while node 101 is removing node 103. Two of three disks are
// intact. But 101 now needs the vote of 102, and does not vote for 103, whose log lacks the removal.
func Electable(survivors []Survivor) []int32 {
	for _, candidate := range survivors {
		if candidate.Faulty || !candidate.Log.hasVoter(candidate.Directory) {
			continue
		}
		var votes []int32
		for _, s := range survivors {
			if candidate.Log.hasVoter(s.Directory) && compareLogs(&s.Log, &candidate.Log) <= 0 {
				votes = append(votes, s.NodeID)
			}
		}
		if len(votes) >= candidate.Log.majority() {
			slices.Sort(votes)
			return votes
		}
	}
	return nil
}

// Finding is the result of looking for a member. If its addresses give different findings, the highest value wins.
type Finding int

const (
	// Stopped means that the port refuses connections, or belongs to another node. The disk may still exist.
	Stopped Finding = iota
	// Replaced means that a node with the member's id and another directory responds. The disk is lost.
	Replaced
	// Unreachable means that there is no response. The member may be running behind a network partition.
	Unreachable
	// Alive means that the member responds with its own directory.
	Alive
)

// NeedsOperator reports whether only the operator can know that the member is lost.
func (f Finding) NeedsOperator() bool { return f == Stopped || f == Unreachable }

// Response is the result of a status request to one address.
type Response struct {
	// Refused is true if the port refused the connection. The other fields are then unset.
	Refused   bool
	NodeID    int32
	Directory fsm.UUID
}

// Find classifies a member. responses is keyed by address, and omits the addresses that did not respond.
func Find(m Member, responses map[string]Response) Finding {
	for _, r := range responses {
		if !r.Refused && r.Directory == m.Directory {
			return Alive
		}
	}
	if len(m.Addresses) == 0 {
		return Unreachable
	}
	found := Stopped
	for _, address := range m.Addresses {
		switch r, responded := responses[address]; {
		case !responded:
			return Unreachable
		case !r.Refused && r.NodeID == m.NodeID:
			found = Replaced
		}
	}
	return found
}

// Members returns the nodes that a recovery must account for: the configuration of the newest surviving log, and the
// nodes registered in img. The image is needed when no quorum disk is left, or when the survivors were lagging.
func (c *Choice) Members(img *fsm.Image) []Member {
	var members []Member
	newest := slices.MaxFunc(c.Witnesses, func(a, b Witness) int { return compareLogs(a.Log, b.Log) })
	if newest.Log != nil {
		members = slices.Clone(newest.Log.Members)
	}
	for node := range img.Controllers() {
		i := slices.IndexFunc(members, func(m Member) bool { return m.Directory == node.DirectoryID })
		if i < 0 {
			i, members = len(members), append(members, Member{NodeID: node.ID, Directory: node.DirectoryID})
		}
		for _, l := range node.Listeners {
			if !slices.Contains(members[i].Addresses, l.Address()) {
				members[i].Addresses = append(slices.Clip(members[i].Addresses), l.Address())
			}
		}
	}
	return members
}
