package doctor

import (
	"context"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// Quorum is the status of all quorum nodes, with its diagnosis.
type Quorum struct {
	Healthy bool `json:"healthy"`
	inspect.QuorumStatus
	// Problems are in the order in which to repair them. A healthy quorum can have some, such as a wrong clock.
	Problems []*Finding `json:"-"`

	// local and image are used only for the diagnosis. image is nil unless the caller follows the metadata.
	local inspect.LocalFixes
	image *fsm.Image
}

// ExamineQuorum queries all quorum nodes. An unreachable cluster is a problem in the result, and not an error.
func ExamineQuorum(ctx context.Context, c *inspect.Cluster) (Quorum, error) {
	return diagnoseQuorum(ctx, c, c.Config().Timeout)
}

// diagnoseQuorum queries the nodes and finds the problems. Each round of requests takes at most timeout.
func diagnoseQuorum(ctx context.Context, c *inspect.Cluster, timeout time.Duration) (Quorum, error) {
	if c.QuorumErr() != nil {
		return Quorum{}, c.QuorumErr()
	}
	var local inspect.LocalFixes
	if c.Config().LocalFixes != nil {
		local = c.Config().LocalFixes(ctx) // first, because a node that hangs can use up the time
	}
	s := Quorum{QuorumStatus: c.QuorumStatus(ctx, timeout), local: local}
	s.diagnose()
	return s, nil
}

// TroubleOf returns a node's own message, unless that repeats or contradicts the problems of the quorum.
func (s Quorum) TroubleOf(n inspect.Node) string {
	switch {
	case n.Silent() || n.Frozen || isJoining(n):
	case n.State == inspect.NodePrepared: // the survivor of a recovery may have the only copy of the metadata
		return "an init, a recovery or a restore is unfinished; keep this disk"
	case n.Lineage == "":
		return "empty"
	case !n.Ready && slices.ContainsFunc(s.Problems, func(p *Finding) bool { return p.Kind == finding.NoMajority }):
		return "no majority"
	}
	return n.Trouble
}

// Err returns nil if the quorum is healthy, and its problems otherwise.
func (s Quorum) Err() error {
	if s.Healthy {
		return nil
	}
	if !slices.ContainsFunc(s.Nodes, inspect.Node.Reachable) {
		return exit.Failed(s.Problems[0].Fix, "%s", s.Problems[0].Cause)
	}
	cause, step := joined(s.Problems)
	if known := s.Reference(); known != nil && known.Active && len(known.Voters) > 2 && s.margin(known) == 0 {
		cause += "; the quorum still works, but one more failure will stop it"
	}
	return &exit.Error{Code: exit.CodeUnhealthy, Cause: "the quorum is not healthy: " + cause, Fix: step.Fix}
}

// nodeOf returns the status of the node with the voter's id, or a placeholder if there is no such node.
func (s Quorum) nodeOf(v inspect.Voter) inspect.Node {
	best := inspect.Node{ID: v.ID, Address: v.Address, State: inspect.NodeUnreachable}
	for _, n := range s.Nodes {
		atItsAddress := best.Silent() && n.Address == v.Address
		if n.ID == v.ID && (atItsAddress || n.Reachable() && (best.Silent() || n.Directory == v.Directory)) {
			best = n
		}
	}
	return best
}

// Verdict describes the quorum by its first problem.
func (s Quorum) Verdict() past.Verdict {
	if len(s.Problems) == 0 {
		return past.Verdict{Level: finding.LevelOK, Headline: "The quorum is healthy.", Detail: human.Sentences(s.summary())}
	}
	v := past.VerdictOf(s.Problems[0])
	v.Detail = human.Sentences(s.summary(), v.Detail)
	return v
}
