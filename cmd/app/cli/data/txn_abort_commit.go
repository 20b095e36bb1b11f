package data

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/txn"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// txnResolve returns `txn commit` or `txn abort`.
func txnResolve(s *session.Session, commit bool) *cobra.Command {
	verb, title, done, effect := "abort", "Abort", "aborted", "Consumers with read_committed then skip its records."
	if commit {
		verb, title, done, effect = "commit", "Commit", "committed", "Consumers with read_committed then read its records."
	}
	how, yes := txn.Resolution{Commit: commit}, false
	cmd := &cobra.Command{
		Use: verb + " TOPIC-PARTITION --start-offset OFFSET", Short: title + " a hanging transaction in one partition", Args: session.OneArg,
		Long: title + " a hanging transaction in one partition. " + effect + ` This cannot be undone.
Stop its producer first, and choose the outcome that the transaction has in its other partitions.

The command refuses a transaction that a coordinator still has. It needs the rights of ` + "`skiff txn hanging`" + `, and Alter
on the cluster.`,
		Example: "  skiff txn " + verb + " orders-0 --start-offset 1200 --dry-run",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if how.Topic, how.Partition, err = session.ParsePartition(args[0]); err != nil {
				return err
			}
			if !cmd.Flags().Changed("start-offset") || how.StartOffset < 0 {
				return exit.Usage("`skiff txn hanging` shows the start offset", "%s needs a --start-offset of 0 or more", cmd.CommandPath())
			}
			if !yes && !how.DryRun {
				if err := session.Confirm(cmd, fmt.Sprintf("%s the transaction at offset %d of %s?", verb, how.StartOffset, args[0])); err != nil {
					return err
				}
			}
			return resolveTransaction(s, cmd, how, done)
		},
	}
	cmd.Flags().Int64Var(&how.StartOffset, "start-offset", 0, "`OFFSET` of the transaction's first record in the partition (required)")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt (there is no prompt if stdin is not a terminal)")
	return session.DryRunFlag(cmd, &how.DryRun)
}

func resolveTransaction(s *session.Session, cmd *cobra.Command, how txn.Resolution, done string) error {
	ctx, cancel := s.WithTimeout(cmd)
	defer cancel()
	t, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[txn.OpenTransaction], error) {
		return txn.Resolve(ctx, c, how)
	})
	if err != nil {
		return err
	}
	if how.DryRun {
		done = "would be " + done
		fmt.Fprintln(cmd.ErrOrStderr(), "nothing was changed")
	}
	return output.Print(cmd.OutOrStdout(), s.Format, t, openTransactionTable(done+" in", t))
}
