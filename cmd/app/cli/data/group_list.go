package data

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

func groupList(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List consumer groups with their total lag in records", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			groups, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]lag.Group], error) {
				return groups.NewMonitor(c, nil).List(ctx)
			})
			if err != nil {
				return err
			}
			list := lag.Summaries(groups, "")
			table := output.Rows{
				Head: []string{"group", "type", "state", "members", "lag", "protocol type", "coordinator", "topics"},
				Wide: []string{"protocol type", "coordinator"},
			}
			for _, summary := range list {
				table.Add(summary.Group, summary.Type, summary.State, offsetText(summary.Members), offsetText(summary.Lag), summary.ProtocolType, summary.Coordinator, strings.Join(summary.Topics, " "))
				noteOmitted(&table, summary.Lag, summary.Omitted)
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
}

// noteOmitted completes the lag of the last row.
func noteOmitted(table *output.Rows, known *int64, rest lag.Omitted) {
	if rest != (lag.Omitted{}) {
		table.Note("the lag is " + lag.Group{Lag: known, Omitted: rest}.LagText())
	}
}
