package command

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/client"
)

// problemKind classifies a problem. Scripts can rely on the values; docs/operate/operations.md lists them.
type problemKind string

const (
	problemTwoQuorums   problemKind = "two_quorums"
	problemRolledBack   problemKind = "rolled_back"
	problemCertificate  problemKind = "certificate"
	problemRefused      problemKind = "refused"
	problemWrongCluster problemKind = "wrong_cluster"
	problemNoMajority   problemKind = "no_majority"
	problemVersion      problemKind = "version"
	problemDisk         problemKind = "disk"
	problemLostDisk     problemKind = "lost_disk"
	problemAddress      problemKind = "address"
	problemNodeDown     problemKind = "node_down"
	problemNotReady     problemKind = "not_ready"
	problemLink         problemKind = "link"
	problemReplication  problemKind = "replication"
	problemReassignment problemKind = "reassignment"
	problemGivenUp      problemKind = "given_up"
	problemClock        problemKind = "clock"
)

// causesFirst orders the kinds so that a cause comes before its effects, and each advice can be followed when it comes
// first. For example, an expired certificate explains a missing majority, and a lost disk can be replaced only while
// there is a majority (ADR 0058).
var causesFirst = []problemKind{
	problemTwoQuorums, problemRolledBack, problemCertificate, problemRefused, problemWrongCluster, problemNoMajority,
	problemVersion, problemDisk, problemLostDisk, problemAddress, problemNodeDown, problemNotReady, problemLink,
	problemReplication, problemReassignment, problemGivenUp, problemClock,
}

func (k problemKind) rank() int { return slices.Index(causesFirst, k) }

// problem is one thing that an operator must repair.
type problem struct {
	Kind  problemKind `json:"kind"`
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
func (p *problem) of(brokers ...int32) *problem {
	if p != nil {
		p.Brokers = brokers
	}
	return p
}

// latentIf sets latent of p, which may be nil.
func (p *problem) latentIf(latent bool) *problem {
	if p != nil {
		p.latent = latent
	}
	return p
}

// joined merges the causes and the fixes of several problems, and drops duplicates.
func joined(list []*problem) (cause, fix string) {
	var causes, fixes []string
	for _, p := range list {
		causes = append(causes, p.Cause)
		if !slices.Contains(fixes, p.Fix) {
			fixes = append(fixes, p.Fix)
		}
	}
	return strings.Join(causes, "; "), strings.Join(fixes, "; ")
}

func newProblem(kind problemKind, fix, format string, args ...any) *problem {
	return &problem{Kind: kind, Cause: fmt.Sprintf(format, args...), Fix: fix}
}

// byCause drops the nil elements and sorts the others by causesFirst.
func byCause(list []*problem) []*problem {
	list = slices.DeleteFunc(list, func(p *problem) bool { return p == nil })
	slices.SortStableFunc(list, func(a, b *problem) int { return a.Kind.rank() - b.Kind.rank() })
	return list
}

// doctorReport is the output of doctor.
type doctorReport struct {
	Healthy bool `json:"healthy"`
	// Problems are in the order in which to repair them. Those of the quorum come before those of brokers.
	Problems []*problem `json:"problems"`
	// State says what works and what does not.
	State []string `json:"state"`
	// Notes need no immediate action, and do not change the exit code.
	Notes []string `json:"notes"`
}

func doctorCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "doctor", Short: "Find out what is wrong with a cluster, and what to do next", Args: noArgs,
		Long: `Query every quorum node and broker. Print the cause to repair first, and a safe next step.
The command changes nothing, and works without an active controller.

It needs Describe on the cluster. With --bootstrap-server, this machine must be able to reach every broker.

Exits with 0 if the cluster is healthy, and with 10 otherwise.`,
		Example: "  skiff doctor --controllers c1:9093,c2:9093,c3:9093\n  skiff doctor -o json",
	}
	f := addFinder(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		ctx, cancel := f.withTimeout(cmd)
		defer cancel()
		report, err := f.examine(ctx)
		if err != nil {
			return err
		}
		if err := output.Print(cmd.OutOrStdout(), f.format, report, report.table()); err != nil || report.Healthy {
			return err
		}
		return &exit.Error{Code: exit.CodeUnhealthy, Cause: "the cluster is not healthy"}
	}
	return cmd
}

// examine returns an error only if the command line is wrong. An unreachable cluster is a problem in the report.
func (f *finder) examine(ctx context.Context) (*doctorReport, error) {
	c, controllers, err := f.anyQuorum()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	status := inspectQuorum(ctx, c, controllers, f.timeout/3) // a node that hangs must not use up the time for the others
	status.local = f.fetchLocalFixes(ctx)
	status.diagnose()
	r := &doctorReport{Problems: append([]*problem{}, status.Problems...), State: []string{status.summary()}, Notes: status.notes()}
	if known := status.reference(); known == nil || !known.Active {
		f.examineWithoutController(ctx, c, status, r)
	} else if brokers, err := f.fetchBrokers(ctx, status); client.IsDenial(err) {
		r.Problems = append(r.Problems, newProblem(problemCertificate, credentialsFix(err.Error()), "cannot check the brokers: %s", client.Reason(err)))
	} else if err != nil {
		r.Problems = append(r.Problems, newProblem(problemNotReady, "repeat the command with a longer --timeout", "cannot check the brokers: %v", err))
	} else {
		brokers.addTo(r)
	}
	r.Healthy = len(r.Problems) == 0
	return r, nil
}

func (r *doctorReport) table() (table output.Rows) {
	if r.Healthy {
		table.Add("result", "no problem found")
	} else {
		table.Add("cause", r.Problems[0].Cause)
		table.Add("next", r.Problems[0].Fix)
		for _, p := range r.Problems[1:] {
			table.Add("also", p.Cause)
		}
	}
	for _, line := range r.State {
		table.Add("state", line)
	}
	for _, line := range r.Notes {
		table.Add("note", line)
	}
	return table
}
