package brokers

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

func reassignList(s *session.Session) *cobra.Command {
	wait := false
	cmd := &cobra.Command{
		Use: "list", Short: "List running reassignments, how much they have copied and what they are waiting for", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if wait && s.AsOf != "" {
				return exit.Usage("pass only one of them", "--wait and --as-of cannot be combined")
			}
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			moves, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]inspect.Move], error) { return c.Moves(ctx, s.AsOf) })
			if err != nil {
				return err
			}
			if err := output.Print(cmd.OutOrStdout(), s.Format, moves, movesTable(moves)); err != nil || !wait || len(moves) == 0 {
				return err
			}
			return awaitMoves(s, cmd, targetsOf(moves))
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false, waitForMovesHelp)
	return s.AsOfFlag(cmd)
}

func movesTable(moves []inspect.Move) output.Rows {
	table := output.Rows{
		Head: []string{"topic", "partition", "leader", "replicas", "isr", "adding", "removing", "copied", "of", "time left", "reason", "waits for"},
		Wide: []string{"leader", "replicas", "isr"}, Below: []string{"reason", "waits for"},
	}
	for _, m := range moves {
		copied, total := m.Progress()
		left := ""
		if m.SecondsLeft != nil {
			left = human.Duration(time.Duration(*m.SecondsLeft) * time.Second)
		}
		table.Add(m.Topic, m.Partition, m.Leader, session.IDs(m.Replicas), session.IDs(m.ISR), session.IDs(m.Adding), session.IDs(m.Removing), copied, total, left, m.Reason, strings.Join(m.Waits, "; "))
	}
	return table
}
