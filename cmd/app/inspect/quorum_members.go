package inspect

import (
	"fmt"
	"slices"
	"strings"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// VoterSet summarises the voters at one moment.
type VoterSet struct {
	Voters  []int32 `json:"voters"`
	Healthy []int32 `json:"healthy"`
	// Margin is the number of healthy voters that can fail before the quorum stops.
	Margin int32 `json:"margin"`
}

// VoterSetOf summarises the voters of a membership, which may be nil.
func VoterSetOf(s *quorumv1.Membership) VoterSet {
	set := VoterSet{Margin: s.GetMargin()}
	for _, m := range s.GetMembers() {
		if m.GetRole() != quorumv1.MemberRole_MEMBER_ROLE_VOTER {
			continue
		}
		set.Voters = append(set.Voters, m.GetNodeId())
		if m.GetHealthy() {
			set.Healthy = append(set.Healthy, m.GetNodeId())
		}
	}
	return set
}

// MemberChange is a directory that is joining or leaving the quorum.
type MemberChange struct {
	ID        int32  `json:"id"`
	Directory string `json:"directory_id"`
	Address   string `json:"address"`
	// Role is joining, learner or voter.
	Role    string `json:"role"`
	Leaving bool   `json:"leaving"`
	Waiting string `json:"waiting"`
}

// setMembership stores the active controller's view.
func (s *QuorumStatus) setMembership(m *quorumv1.Membership) {
	set := VoterSetOf(m)
	s.Tolerance, s.Changes = &set, nil
	for _, member := range m.GetMembers() {
		if member.GetWaiting() != "" {
			s.Changes = append(s.Changes, MemberChange{
				ID: member.GetNodeId(), Directory: DirectoryText(member.GetDirectoryId()), Address: member.GetAddress(),
				Role:    strings.ToLower(strings.TrimPrefix(member.GetRole().String(), "MEMBER_ROLE_")),
				Leaving: member.GetLeaving(), Waiting: member.GetWaiting(),
			})
		}
	}
}

// assignRoles sets the role and the lag of each node. It uses one node's configuration, because a new or removed node
// may not know its own role.
func (s *QuorumStatus) assignRoles() {
	known := s.Reference()
	if known == nil {
		return
	}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		is := func(v Voter) bool { return n.Directory == v.Directory || n.Silent() && n.Address == v.Address }
		switch {
		case slices.ContainsFunc(known.Voters, is):
			n.Role = "voter"
		case slices.ContainsFunc(known.learners, is):
			n.Role = "learner"
		}
		for _, m := range known.Response.Status.GetMembership().GetMembers() {
			if is(Voter{Directory: DirectoryText(m.GetDirectoryId()), Address: m.GetAddress()}) {
				n.Behind, n.LastHeardMs = m.BehindEntries, m.LastHeardMs
			}
		}
		for _, c := range s.Changes {
			if c.Directory == n.Directory && !c.Leaving {
				n.Role, n.Trouble = c.Role, c.Waiting
			}
		}
	}
}

// String returns a line such as "3 of 3 voters are healthy; 1 may fail".
func (v VoterSet) String() string {
	return fmt.Sprintf("%d of %d voters are healthy; %d may fail", len(v.Healthy), len(v.Voters), max(v.Margin, 0))
}

// IDs formats node ids as 101,102.
func IDs(list []int32) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(list), "[]"), " ", ",")
}
