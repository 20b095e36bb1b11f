// Package membership chooses the next change of Raft's configuration. It is pure: package quorum observes the nodes
// and carries out the steps.
//
// The metadata says which data directory must vote under each node id ([fsm.QuorumVoter]). That directory is the node
// id's target. Raft's configuration says which directories vote now. [Next] compares the two and returns one step. No
// progress is stored, so any controller can continue after a crash, and several changes can run side by side
// (docs/internals/design/voters.md#targets).
//
//	Joining --AddLearner--> Learner --Promote--> Voter
//	                           |                   |
//	                        Remove       Remove (a leader: Transfer first)
//
// Every step changes at most one voter. A majority before the step therefore overlaps with any majority after it
// (Ongaro's dissertation, section 4.1).
package membership

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// Role is the place of a data directory in Raft's configuration.
type Role uint8

// The roles, in the order in which a new node has them.
const (
	// Joining is a target that is not in the configuration yet.
	Joining Role = iota
	// Learner receives the log, but does not vote.
	Learner
	// Voter counts for majorities.
	Voter
)

// ID identifies a member. A node with a new disk is a different member.
type ID struct {
	NodeID    int32
	Directory fsm.UUID
}

// Member is a data directory that is in the configuration or is a target.
type Member struct {
	ID
	Role Role
	// Leaving is true if the member is being replaced or removed.
	Leaving bool
	// Leader is true for the Raft leader.
	Leader bool
	// Healthy is true if the member responds to the leader and keeps up with its log. A node that has stopped applying
	// entries counts as healthy, because it still stores entries and votes.
	Healthy bool
	// Ready is true if a joining node can become a learner, a learner can become a voter, or a voter can lead.
	Ready bool
}

// State is the input of [Next]. Its methods never modify it.
type State struct {
	// Members has the committed configuration and the joining nodes. Invariant: for each node id, at most one member is
	// not leaving.
	Members []Member
	// Uncommitted is true while the leader's log has a newer configuration.
	Uncommitted bool
}

// WithTargets calls [State.WithTarget] for each target in the metadata.
func (s State) WithTargets(img *fsm.Image) State {
	for v := range img.QuorumVoters() {
		s = s.WithTarget(ID{NodeID: v.ID, Directory: v.DirectoryID})
	}
	return s
}

// WithTarget returns a state in which target is a member, and all other members with its node id are leaving. A zero
// directory removes the node id.
func (s State) WithTarget(target ID) State {
	members := make([]Member, 0, len(s.Members)+1)
	missing := !target.Directory.IsZero()
	for _, m := range s.Members {
		if m.NodeID == target.NodeID {
			m.Leaving = m.ID != target
			missing = missing && m.Leaving
		}
		if m.Role != Joining || !m.Leaving {
			members = append(members, m)
		}
	}
	if missing {
		members = append(members, Member{ID: target})
	}
	s.Members = members
	return s
}

// Find returns the first member that matches.
func (s State) Find(match func(Member) bool) (Member, bool) {
	if i := slices.IndexFunc(s.Members, match); i >= 0 {
		return s.Members[i], true
	}
	return Member{}, false
}

// Count returns the number of members that match.
func (s State) Count(match func(Member) bool) int {
	n := 0
	for _, m := range s.Members {
		if match(m) {
			n++
		}
	}
	return n
}

// Has reports whether the directory is a member in any role.
func (s State) Has(id ID) bool { return s.Count(func(m Member) bool { return m.ID == id }) > 0 }

// Target returns the member that must vote under a node id.
func (s State) Target(nodeID int32) (Member, bool) {
	return s.Find(func(m Member) bool { return m.NodeID == nodeID && !m.Leaving })
}

// Done reports whether the configuration matches all targets.
func (s State) Done() bool { return s.Count(Member.changing) == 0 }

// DoneFor reports whether the configuration matches the target of one node id.
func (s State) DoneFor(nodeID int32) bool {
	return s.Count(func(m Member) bool { return m.NodeID == nodeID && m.changing() }) == 0
}

// Voters returns the number of voters.
func (s State) Voters() int { return s.Count(func(m Member) bool { return m.Role == Voter }) }

// HealthyVoters returns the number of voters that are healthy.
func (s State) HealthyVoters() int { return s.Count(Member.healthyVoter) }

// Learners returns the number of learners.
func (s State) Learners() int { return s.Count(func(m Member) bool { return m.Role == Learner }) }

// Margin returns how many healthy voters can fail before the quorum stops. It is 1 for three healthy voters, and
// negative without a healthy majority.
func (s State) Margin() int { return s.Count(Member.healthyVoter) - s.majority() }

func (s State) majority() int { return s.Voters()/2 + 1 }

func (m Member) changing() bool { return m.Leaving || m.Role != Voter }

func (m Member) healthyVoter() bool { return m.Role == Voter && m.Healthy }

func (m Member) promotable() bool { return m.Role == Learner && !m.Leaving && m.Healthy && m.Ready }
