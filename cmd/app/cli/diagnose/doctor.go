package diagnose

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// DoctorCommand returns `skiff doctor`.
func DoctorCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "doctor", Short: "Find out what is wrong with a cluster, and what to do next", Args: session.NoArgs,
		Long: `Query every quorum node and broker. Print the cause to repair first, and a safe next step.
The command changes nothing, and works without an active controller.

It needs Describe on the cluster. With --bootstrap-server, this machine must be able to reach every broker.

Exits with 0 if the cluster is healthy, and with 10 otherwise.`,
		Example: "  skiff doctor --controllers c1:9093,c2:9093,c3:9093\n  skiff doctor -o json",
	}
	s := session.New(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		ctx, cancel := s.WithTimeout(cmd)
		defer cancel()
		report, err := examine(ctx, s)
		if err != nil {
			return err
		}
		if err := output.Print(cmd.OutOrStdout(), s.Format, report, doctorTable(report)); err != nil || report.Healthy {
			return err
		}
		return &exit.Error{Code: exit.CodeUnhealthy, Cause: "the cluster is not healthy"}
	}
	return cmd
}

func examine(ctx context.Context, s *session.Session) (*doctor.Report, error) {
	c, err := s.OpenWithQuorum(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return doctor.Examine(ctx, c)
}

func doctorTable(r *doctor.Report) (table output.Rows) {
	if r.Healthy && slices.ContainsFunc(r.Notes, (*finding.Finding).NeedsAttention) {
		table.Add("result", "clients or tasks may fail; read the notes")
	} else if r.Healthy {
		table.Add("result", "no problem found")
	} else {
		table.Add("cause", r.Problems[0].Cause)
		table.Add("next", r.Problems[0].Fix)
		if brokers := r.Problems[0].Brokers; len(brokers) > 0 {
			table.Add("more", fmt.Sprintf("`skiff explain broker %d` has the history", brokers[0]))
		}
		for _, p := range r.Problems[1:] {
			table.Add("also", p.Cause)
		}
	}
	for _, line := range r.State {
		table.Add("state", line)
	}
	for _, note := range r.Notes {
		table.Add("note", note.String())
	}
	return table
}
