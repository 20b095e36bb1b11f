package inspect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/client"
)

// ProblemKind classifies a problem. Scripts can rely on the values; docs/operate/operations.md lists them.
type ProblemKind string

// The kinds of problems.
const (
	ProblemTwoQuorums   ProblemKind = "two_quorums"
	ProblemRolledBack   ProblemKind = "rolled_back"
	ProblemCertificate  ProblemKind = "certificate"
	ProblemRefused      ProblemKind = "refused"
	ProblemWrongCluster ProblemKind = "wrong_cluster"
	ProblemNoMajority   ProblemKind = "no_majority"
	ProblemVersion      ProblemKind = "version"
	ProblemDisk         ProblemKind = "disk"
	ProblemLostDisk     ProblemKind = "lost_disk"
	ProblemAddress      ProblemKind = "address"
	ProblemNodeDown     ProblemKind = "node_down"
	ProblemNotReady     ProblemKind = "not_ready"
	ProblemLink         ProblemKind = "link"
	ProblemReplication  ProblemKind = "replication"
	ProblemReassignment ProblemKind = "reassignment"
	ProblemCoordinator  ProblemKind = "coordinator"
	ProblemTransaction  ProblemKind = "transaction"
	ProblemGivenUp      ProblemKind = "given_up"
	ProblemClock        ProblemKind = "clock"
)

// causesFirst orders the kinds so that a cause comes before its effects, and each advice can be followed when it comes
// first. For example, an expired certificate explains a missing majority, and a lost disk can be replaced only while
// there is a majority (ADR 0058).
var causesFirst = []ProblemKind{
	ProblemTwoQuorums, ProblemRolledBack, ProblemCertificate, ProblemRefused, ProblemWrongCluster, ProblemNoMajority,
	ProblemVersion, ProblemDisk, ProblemLostDisk, ProblemAddress, ProblemNodeDown, ProblemNotReady, ProblemLink,
	ProblemReplication, ProblemReassignment, ProblemCoordinator, ProblemTransaction, ProblemGivenUp, ProblemClock,
}

func (k ProblemKind) rank() int { return slices.Index(causesFirst, k) }

// Problem is one thing that an operator must repair.
type Problem struct {
	Kind  ProblemKind `json:"kind"`
	Cause string      `json:"cause"`
	Fix   string      `json:"fix"`
	// Brokers are those that have the problem. For a link they are the follower, the leader and any further followers.
	Brokers []int32 `json:"brokers,omitempty"`
	// latent is set if the quorum works in full despite the problem, so that a rolling restart may go on.
	latent bool
	// diskGone is set if a voter's directory is known to be lost.
	diskGone bool
}

// of sets the brokers of p, which may be nil.
func (p *Problem) of(brokers ...int32) *Problem {
	if p != nil {
		p.Brokers = brokers
	}
	return p
}

// latentIf sets latent of p, which may be nil.
func (p *Problem) latentIf(latent bool) *Problem {
	if p != nil {
		p.latent = latent
	}
	return p
}

// joined merges the causes and the fixes of several problems, and drops duplicate fixes.
func joined(list []*Problem) (cause, fix string) {
	var causes, fixes []string
	for _, p := range list {
		causes = append(causes, p.Cause)
		if !slices.Contains(fixes, p.Fix) {
			fixes = append(fixes, p.Fix)
		}
	}
	return strings.Join(causes, "; "), strings.Join(fixes, "; ")
}

func newProblem(kind ProblemKind, fix, format string, args ...any) *Problem {
	return &Problem{Kind: kind, Cause: fmt.Sprintf(format, args...), Fix: fix}
}

// byCause drops the nil elements and sorts the others by causesFirst.
func byCause(list []*Problem) []*Problem {
	list = slices.DeleteFunc(list, func(p *Problem) bool { return p == nil })
	slices.SortStableFunc(list, func(a, b *Problem) int { return a.Kind.rank() - b.Kind.rank() })
	return list
}

// Report is the result of [Cluster.Doctor].
type Report struct {
	Healthy bool `json:"healthy"`
	// Problems are in the order in which to repair them. Those of the quorum come before those of brokers.
	Problems []*Problem `json:"problems"`
	// State says what works and what does not.
	State []string `json:"state"`
	// Notes need no immediate action, and do not change the exit code.
	Notes []string `json:"notes"`
}

// Doctor examines the quorum, the brokers and the partitions. An unreachable cluster is a problem in the report, and not an error.
func (c *Cluster) Doctor(ctx context.Context) (*Report, error) {
	d, err := c.examine(ctx, nil)
	if err != nil {
		return nil, err
	}
	return d.Report, nil
}

// examine implements Doctor. current is the metadata if the caller follows it, and nil otherwise.
func (c *Cluster) examine(ctx context.Context, current *fsm.Image) (*Diagnosis, error) {
	status, err := c.diagnoseQuorum(ctx, c.cfg.Timeout/3) // a node that hangs must not use up the time for the others
	if err != nil {
		return nil, err
	}
	r := &Report{Problems: append([]*Problem{}, status.Problems...), State: []string{status.summary()}, Notes: status.notes()}
	d := &Diagnosis{Report: r, Quorum: status}
	status.image = current
	if known := status.reference(); known == nil || !known.Active {
		c.examineWithoutController(ctx, status, r)
	} else if brokers, err := c.fetchBrokers(ctx, status); client.IsDenial(err) {
		r.Problems = append(r.Problems, newProblem(ProblemCertificate, advice.ForCredentials(err.Error()), "cannot check the brokers: %s", client.Reason(err)))
	} else if err != nil {
		r.Problems = append(r.Problems, newProblem(ProblemNotReady, "repeat the command with a longer --timeout", "cannot check the brokers: %v", err))
	} else {
		brokers.hanging, brokers.hangingError = c.findHanging(ctx, brokers)
		brokers.addTo(r)
		c.examineBalance(ctx, r)
		d.faults = brokers.faults()
	}
	r.Healthy = len(r.Problems) == 0
	return d, nil
}
