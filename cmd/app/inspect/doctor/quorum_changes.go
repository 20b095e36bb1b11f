package doctor

import (
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
)

// isLeaving reports whether a voter is being removed or replaced.
func (s Quorum) isLeaving(v inspect.Voter) bool {
	return slices.ContainsFunc(s.Changes, func(c inspect.MemberChange) bool { return c.Leaving && c.Directory == v.Directory })
}

// isJoining reports whether a node is on its way to become a voter.
func isJoining(n inspect.Node) bool { return n.Role != "" && n.Role != "voter" }

// changeProblems describes the changes in progress.
func (s Quorum) changeProblems() (list []*Finding) {
	for _, c := range s.Changes {
		cause := fmt.Sprintf("node %d at %s is joining: %s", c.ID, c.Address, c.Waiting)
		if c.Leaving {
			cause = fmt.Sprintf("directory %s of node %d is leaving: %s", c.Directory, c.ID, c.Waiting)
		}
		list = append(list, finding.New(finding.NotReady, advice.Step{Fix: s.changeFix(c.ID)}, "%s", cause))
	}
	return list
}

// changeFix returns the next step for the change of a node id. A change never ends while its learner is missing.
func (s Quorum) changeFix(id int32) string {
	responds := func(c inspect.MemberChange) bool {
		return slices.ContainsFunc(s.Nodes, func(n inspect.Node) bool { return n.Directory == c.Directory })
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
