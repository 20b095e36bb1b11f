package voters

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

// StatusCommand returns `skiff quorum status`.
func StatusCommand(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the health of each quorum node", Args: session.NoArgs,
		Long: "Show the health of each quorum node. If the quorum is unhealthy, print the cause and the next step.\n\nExits with 0 if the quorum is healthy, 10 if it is unhealthy, and 1 if no node responds.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			c, err := s.OpenWithQuorum(ctx)
			if err != nil {
				return err
			}
			defer c.Close()
			status, err := doctor.ExamineQuorum(ctx, c)
			if err != nil {
				return err
			}
			if err := output.Print(cmd.OutOrStdout(), s.Format, status, quorumTable(status)); err != nil {
				return err
			}
			if status.Tolerance != nil && s.Format.IsTable() {
				fmt.Fprintln(cmd.ErrOrStderr(), status.Tolerance)
			}
			if status.Unconfirmed() {
				fmt.Fprintln(cmd.ErrOrStderr(),
					"the restore is not confirmed: only configs can be changed until you run `skiff quorum confirm`")
			}
			return status.Err()
		},
	}
}

func quorumTable(s doctor.Quorum) output.Rows {
	table := output.Rows{
		Head: []string{
			"id", "address", "role", "state", "term", "log", "commit", "applied",
			"metadata offset", "epoch", "digest", "active", "behind", "heard", "build", "trouble",
		},
		Wide:  []string{"term", "log", "commit", "applied", "metadata offset", "epoch", "digest", "build"},
		Below: []string{"trouble"},
		Spill: []string{"address"},
	}
	builds := map[string]bool{}
	for _, n := range s.Nodes {
		if n.Build != "" {
			builds[n.Build] = true
		}
		id, behind, heard := "?", "", ""
		if n.ID >= 0 {
			id = fmt.Sprint(n.ID)
		}
		if n.Behind != nil {
			behind = fmt.Sprint(*n.Behind)
		}
		if n.LastHeardMs != nil {
			heard = (time.Duration(*n.LastHeardMs) * time.Millisecond).Round(100 * time.Millisecond).String()
		}
		table.Add(id, n.Address, n.Role, n.State, n.Term, n.LastLogIndex, n.CommitIndex,
			n.AppliedIndex, n.MetadataOffset, n.Epoch, session.ShortDigest(n.Digest), n.Active,
			behind, heard, n.Build, s.TroubleOf(n))
	}
	if len(builds) > 1 { // an upgrade is in progress
		table.Below = append(table.Below, "build")
	}
	return table
}
