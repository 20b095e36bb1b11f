package command

import (
	"fmt"
	"slices"
	"strings"
	"time"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// memberChange is a directory that is joining or leaving the quorum.
type memberChange struct {
	ID        int32  `json:"id"`
	Directory string `json:"directory_id"`
	Address   string `json:"address"`
	// Role is joining, learner or voter.
	Role    string `json:"role"`
	Leaving bool   `json:"leaving"`
	Waiting string `json:"waiting"`
}

// setMembership stores the active controller's view. m is nil if the controller runs an older version.
func (s *quorumStatus) setMembership(m *quorumv1.Membership) {
	if m == nil {
		return
	}
	set := voterSetOf(m)
	s.Tolerance, s.Changes = &set, nil
	for _, member := range m.GetMembers() {
		if member.GetWaiting() != "" {
			s.Changes = append(s.Changes, memberChange{
				ID: member.GetNodeId(), Directory: directoryText(member.GetDirectoryId()), Address: member.GetAddress(),
				Role:    strings.ToLower(strings.TrimPrefix(member.GetRole().String(), "MEMBER_ROLE_")),
				Leaving: member.GetLeaving(), Waiting: member.GetWaiting(),
			})
		}
	}
}

// assignRoles sets the role and the lag of each node. It uses one node's configuration, because a new or removed node
// may not know its own role.
func (s *quorumStatus) assignRoles() {
	known := s.reference()
	if known == nil {
		return
	}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		is := func(v quorumVoter) bool { return n.Directory == v.Directory || n.silent() && n.Address == v.Address }
		switch {
		case slices.ContainsFunc(known.Voters, is):
			n.Role = "voter"
		case slices.ContainsFunc(known.learners, is):
			n.Role = "learner"
		}
		for _, m := range known.result.status.GetMembership().GetMembers() {
			if is(quorumVoter{Directory: directoryText(m.GetDirectoryId()), Address: m.GetAddress()}) {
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

func (n nodeStatus) behindText() string {
	if n.Behind == nil {
		return ""
	}
	return fmt.Sprint(*n.Behind)
}

func (n nodeStatus) heardText() string {
	if n.LastHeardMs == nil {
		return ""
	}
	return (time.Duration(*n.LastHeardMs) * time.Millisecond).Round(100 * time.Millisecond).String()
}

// isLeaving reports whether a voter is being removed or replaced.
func (s quorumStatus) isLeaving(v quorumVoter) bool {
	return slices.ContainsFunc(s.Changes, func(c memberChange) bool { return c.Leaving && c.Directory == v.Directory })
}

// isJoining reports whether a node is on its way to become a voter.
func (n nodeStatus) isJoining() bool { return n.Role != "" && n.Role != "voter" }

// changeProblems describes the changes in progress.
func (s quorumStatus) changeProblems() (list []*problem) {
	for _, c := range s.Changes {
		cause := fmt.Sprintf("node %d at %s is joining: %s", c.ID, c.Address, c.Waiting)
		if c.Leaving {
			cause = fmt.Sprintf("directory %s of node %d is leaving: %s", c.Directory, c.ID, c.Waiting)
		}
		list = append(list, &problem{Kind: problemNotReady, Cause: cause, Fix: s.changeFix(c.ID)})
	}
	return list
}

// changeFix returns the next step for the change of a node id. A change never ends while its learner is missing.
func (s quorumStatus) changeFix(id int32) string {
	responds := func(c memberChange) bool {
		return slices.ContainsFunc(s.Nodes, func(n nodeStatus) bool { return n.Directory == c.Directory })
	}
	missing, repeat, cancel := "", "skiff quorum add", fmt.Sprintf("; to cancel the change, run `skiff quorum remove %d`", id)
	for _, c := range s.Changes {
		switch {
		case c.ID != id:
		case c.Leaving && c.Role == "voter":
			repeat, cancel = "skiff quorum replace", ""
			if responds(c) {
				cancel = fmt.Sprintf("; to keep the old node, run `skiff quorum replace %d@%s`", id, c.Address)
			}
		case !c.Leaving && c.Role == "learner" && !responds(c):
			missing = c.Address
		}
	}
	if missing == "" {
		return "the change continues by itself; if it makes no progress, correct what it is waiting for"
	}
	return fmt.Sprintf("start node %d at %s; if its directory is empty again, run `%s %d@%s`%s", id, missing, repeat, id, missing, cancel)
}

// String returns a line such as "3 of 3 voters are healthy; 1 may fail".
func (v voterSet) String() string {
	return fmt.Sprintf("%d of %d voters are healthy; %d may fail", len(v.Healthy), len(v.Voters), max(v.Margin, 0))
}
