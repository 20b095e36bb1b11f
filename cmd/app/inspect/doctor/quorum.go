package doctor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/client"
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

// Progress is the state of the quorum, with how far the brokers have applied its log.
type Progress struct {
	Quorum
	// Sessions has one element for each registered broker. It is empty without an active controller.
	Sessions []Session `json:"brokers"`
}

// Session is what the active controller has received from a broker.
type Session struct {
	ID int32 `json:"id"`
	// HeardMs is the Unix time of the last heartbeat. It is 0 if this controller has had no heartbeat.
	HeardMs int64 `json:"last_heartbeat_ms"`
	// MetadataOffset is the last offset that the broker had applied then.
	MetadataOffset int64 `json:"metadata_offset"`
	// StaleMs is how long its heartbeats have shown outdated metadata.
	StaleMs int64 `json:"stale_ms"`
}

// Session returns the session of a broker, or nil if the controller has had no heartbeat from it.
func (p Progress) Session(id int32) *Session {
	for _, s := range p.Sessions {
		if s.ID == id && s.HeardMs > 0 {
			return &s
		}
	}
	return nil
}

// ReadProgress is like [ExamineQuorum], but waits only briefly for a node that hangs.
func ReadProgress(ctx context.Context, c *inspect.Cluster) (Progress, error) {
	status, err := diagnoseQuorum(ctx, c, min(inspect.HungAfter, c.Config().Timeout/5))
	p := Progress{Quorum: status, Sessions: []Session{}}
	known := status.Reference()
	if err != nil || known == nil || !known.Active {
		return p, err
	}
	resp, err := c.QuorumClient().QuorumObservers(ctx, known.Address)
	if err != nil {
		return p, fmt.Errorf("read the progress of the brokers from %s: %s", known.Name(), client.Reason(err))
	}
	for _, o := range resp.GetObservers() {
		s := Session{ID: o.GetBrokerId(), HeardMs: max(o.GetHeardMs(), 0), MetadataOffset: max(o.GetNextMetadataOffset()-1, -1)}
		if o.GetCaughtUpMs() > 0 {
			s.StaleMs = o.GetHeardMs() - o.GetCaughtUpMs()
		}
		p.Sessions = append(p.Sessions, s)
	}
	return p, nil
}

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
	return fmt.Sprintf("start node %d at %s; if its directory is empty again, run `%s %d@%s`%s",
		id, missing, repeat, id, missing, cancel)
}
